package main

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/cluster"
)

func statusCommand() *cobra.Command {
	var lab, output string
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the state of each node in a lab",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("invalid --output %q: use table or json", output)
			}
			k, err := cluster.Find(lab)
			if err != nil {
				return err
			}
			defer k.Close()
			list, err := k.Status(c.Context())
			if err != nil {
				return err
			}
			if output == "json" {
				e := json.NewEncoder(c.OutOrStdout())
				e.SetIndent("", "  ")
				return e.Encode(list)
			}
			return cluster.PrintStatus(c.OutOrStdout(), list)
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	c.Flags().StringVarP(&output, "output", "o", "table", "output `format`: table or json")
	return c
}
