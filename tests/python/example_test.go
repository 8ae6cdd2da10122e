package python

import "testing"

// findOwnName prints the name that the training example finds for its host. It needs neither PyTorch nor a daemon.
const findOwnName = `
import os, runpy, sys
from unittest import mock

for module in "torch", "torch.distributed", "rollcall":
    sys.modules[module] = mock.MagicMock()
own_name = runpy.run_path("train-through-crashes.py")["own_name"]
with mock.patch("socket.gethostname", return_value=os.environ["HOST"]):
    try:
        print(own_name(os.environ["NODES"].split()), end="")
    except SystemExit:
        print("none", end="")
`

func TestTrainingExampleFindsItsHost(t *testing.T) {
	t.Parallel()
	python, docs := interpreter(t, "unittest.mock"), copyOf(t, "docs", t.TempDir())
	for _, c := range []struct{ host, slurmName, nodes, want string }{
		{"n02.cluster.example", "", "n01 n02", "n02"},
		{"N02", "", "n01.cluster.example n02.cluster.example", "n02.cluster.example"},
		{"n02.b", "", "n02.a n02.b", "n02.b"},
		{"n02.cluster.example", "c01", "c01 c02", "c01"},
		{"n02", "c01", "n01 n02", "n02"},
		{"n02", "", "n02.a n02.b", "none"},
		{"n03", "", "n01 n02", "none"},
	} {
		env := []string{"PYTHON=" + python, "CODE=" + findOwnName, "HOST=" + c.host, "SLURMD_NODENAME=" + c.slurmName, "NODES=" + c.nodes}
		if got := run(t, docs, `"$PYTHON" -c "$CODE"`, env...); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
