package launch

// MPIRank returns a text that identifies the MPI rank with the given environment, or "" for another process.
func MPIRank(getenv func(string) string) string {
	return getenv("PMIX_RANK") + getenv("PMI_RANK") + getenv("PMI_ID")
}
