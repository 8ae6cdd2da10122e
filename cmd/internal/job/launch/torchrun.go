package launch

import (
	"fmt"
	"net"
	"slices"
	"strconv"
)

var torchrunSyntax = newSyntax(true, map[int]string{
	0: `m module no-python run-path standalone virtual-local-rank`,
	1: `r t duplicate-stderr-filters duplicate-stdout-filters event-log-handler local-addr local-ranks-filter log-dir
		log-line-prefix-template
		logs-specs master-addr master-port max-restarts monitor-interval nnodes node-rank nproc-per-node numa-binding
		rdzv-backend rdzv-conf rdzv-endpoint rdzv-id redirects role shutdown-timeout signals-to-handle start-method tee`,
})

// parseTorchrun replaces the user's rendezvous with a static one on the first node, because the user's meeting point
// may be the lost node. A start on all nodes keeps the user's rendezvous, if the line has one.
func parseTorchrun(argv []string, getenv func(string) string) (*Line, error) {
	list, program, err := torchrunSyntax.split(argv[1:])
	if err != nil {
		return nil, err
	}
	if nodes := list.find("nnodes"); nodes == nil || nodes.value == "1" || nodes.value == "1:1" || list.find("standalone") != nil {
		return nil, nil // Each node runs a job of its own.
	}
	for _, name := range []string{"PET_RDZV_BACKEND", "PET_RDZV_ENDPOINT", "PET_MASTER_ADDR"} {
		if getenv(name) != "" {
			return nil, fmt.Errorf("the variable %s selects its rendezvous; use the option instead", name)
		}
	}
	endpoint := list.find("rdzv-endpoint")
	hasRendezvous := endpoint != nil || list.find("master-addr") != nil
	kept := list.without("nnodes", "node-rank", "master-addr", "rdzv-backend", "rdzv-endpoint", "rdzv-conf")
	if endpoint != nil {
		if _, port, err := net.SplitHostPort(endpoint.value); err == nil && port != "0" {
			kept = append(kept, "--master_port="+port)
		}
	}
	return &Line{TrustsSuccess: true, adjust: func(s Start) []string {
		if s.IsWhole && hasRendezvous {
			return argv
		}
		// PyTorch 1 accepts these options only with underscores.
		static := []string{"--nnodes=" + strconv.Itoa(s.Nodes), "--node_rank=" + strconv.Itoa(s.Rank), "--master_addr=" + s.FirstHost}
		return slices.Concat(argv[:1], static, kept, program)
	}}, nil
}
