package mutants

// founderMutants break the rules for the cluster's identity and its list of founders. Random runs find the faults that
// an administrator can cause without a script.
var founderMutants = []mutant{
	{
		name:    "a new founder overlooks the second change in a root's term",
		patches: []patch{{"record/founders.go", "l.Promised.compare(l.Version) > 0", "l.Promised.Ballot > l.Version.Ballot"}},
		check:   "sim TestRecoveryAfterASecondChangeOfFoundersIsUndone", breaks: "do not agree",
	},
	{
		name:    "a new founder gives up its record although the root may have listed it",
		patches: []patch{{"internal/member/recall.go", "r.Founders.MayChange()", "false"}},
		check:   "sim TestRecoveryAfterAChangeOfFoundersIsUndone", breaks: "do not agree",
	},
	{
		name:    "a node that the cluster lists as a founder stays an ordinary member",
		patches: []patch{{"internal/member/recall.go", "Cluster: c.Cluster, Node: c.Self.Name", ""}},
		check:   "sim TestListedNodeBecomesAFounderAgain", breaks: "do not agree",
	},
	{
		name: "a compute node that has voted abandons the instance of a single founder",
		patches: []patch{{"internal/bootstrap/bootstrap.go", "\tif n.Host().HostLeader != \"\" {",
			"f.abandonIfOnlyRecordIsLost(n)\nif n.Host().HostLeader != \"\" {"}},
		check: "sim TestComputeNodeAbandonsNoInstance", breaks: "did not agree",
	},
	{
		name:    "the root frees no seat for a founder if all are taken",
		patches: []patch{{"internal/leader/seats.go", " && voters.Len() < rules.SeatsMax", ""}},
		check:   "sim TestFounderGetsASeatIfAllAreTaken", breaks: "did not get all seats",
	},
	{
		name:    "a reinstalled head node waits again after it has given up a register of the old instance",
		patches: []patch{{"internal/node/leave.go", "n.Founder.NoteMember(n.ForBootstrap(), n.Reg.Instance)", "n.Founder.MemberHeardAt = n.Now"}},
		check:   "sim TestReinstalledHeadNodeWaitsOnlyOnce", breaks: "the next instance",
	},
	{
		name:    "a restart counts the founders in the proposer's file",
		patches: []patch{{"internal/bootstrap/founders.go", "return known.Founders.Quorums(", "return new(record.FounderList).Quorums("}},
		check:   "founders", breaks: "G1", from: "250", seeds: "1000",
	},
	{
		name:    "a member forgets the list of founders",
		patches: []patch{{"internal/member/recall.go", "r.Founders = r.Founders.Merge(&c.LastFounders)", ""}},
		check:   "founders", breaks: "G3", from: "250", seeds: "1000",
	},
	{
		name:    "the new founders count alone at once",
		patches: []patch{{"record/founders.go", "Quorums{l.Names, l.Next}, func", "Quorums{l.Next}, func"}},
		check:   "founders", breaks: "G1", from: "250", seeds: "1000",
	},
	{
		name: "every node loads a record",
		patches: []patch{
			{"internal/member/recall.go", " || !isFounder && r.Owner.Cluster != c.Cluster", ""},
			{"internal/member/recall.go", "return record.InstanceRecord{Founders: r.Founders}, false", "return r, false"},
		},
		check: "records", breaks: "liveness", seeds: "400",
	},
	{
		name:    "numbers of different identities are compared",
		patches: []patch{{"record/identity.go", "return min(i, o) != 0 && i != o", "return false"}},
		check:   "records", breaks: "liveness", seeds: "400",
	},
	{
		name:    "a copied record is trusted",
		patches: []patch{{"record/record.go", "return r.Instance == 0 || r.Owner.Copied", "return r.Instance == 0"}},
		check:   "records", breaks: "G1", seeds: "400",
	},
	{
		name:    "the record of another cluster starts that cluster",
		patches: []patch{{"internal/bootstrap/founders.go", "append(f.recordedQuorums(n, known), ", "known.Founders.Quorums("}},
		check:   "records", breaks: "G3", seeds: "400",
	},
	{
		name:    "a founder gives up its record for any running cluster",
		patches: []patch{{"internal/hierarchy/identity.go", "&& !keepsRecord &&", "&& (!keepsRecord || true) &&"}},
		check:   "sim TestFoundersKeepTheirRecordsBesideAnotherCluster", breaks: "has a valid view",
	},
	{
		name:    "a single founder restarts its closed cluster beside a running one",
		patches: []patch{{"internal/bootstrap/wait.go", ", n.Host().OtherRunsUntil", ""}},
		check:   "sim TestManualUnitesClusters", breaks: "do not agree",
	},
	{
		name:    "abandoning an earlier instance releases the record for any later cluster",
		patches: []patch{{"internal/hierarchy/identity.go", "h.abandoned() >= own.Instance", "h.abandoned() > 0"}},
		check:   "sim TestAbandonReleasesRecordOnlyForKnownCluster", breaks: "has the identity",
	},
	{
		name:    "restored founders keep the identity",
		patches: []patch{{"internal/bootstrap/founders.go", "case !isVouched && ", "case false && !isVouched && "}},
		check:   "sim TestRestoringAllFoundersBeginsAnotherCluster", breaks: "a new identity",
	},
	{
		name:    "a renamed founder does not count",
		patches: []patch{{"record/founders.go", "return h.Former", "return h.Name"}},
		check:   "sim TestRenamedFoundersKeepTheirCluster", breaks: "do not agree",
	},
	{
		name:    "an earlier root finishes its change of the founders",
		patches: []patch{{"record/founders.go", "case l.Promised != term || ", "case "}},
		check:   "../control/record TestCompetingRootsAgreeOnFounders", breaks: "have replaced the first founders",
	},
	{
		name:    "a root finishes an inherited change without proposing it again",
		patches: []patch{{"record/founders.go", "case isOwn:", "case isOwn || true:"}},
		check:   "../control/record TestInheritedChangeIsProposedAgain", breaks: "the inherited change",
	},
	{
		name:    "a new founder does not ask the voters of a closed instance",
		patches: []patch{{"internal/bootstrap/answers.go", "known.Closed = false", ""}},
		check:   "sim TestNewFounderRestartsAfterAMissedShutdown", breaks: "do not agree",
	},
	{
		name:    "a new founder does not ask the recorded founders by name",
		patches: []patch{{"internal/bootstrap/answers.go", "range f.unlistedFounders(n, &known)", "range []string{}"}},
		check:   "sim TestNewFounderFindsFoundersAtNewAddresses", breaks: "do not agree",
	},
	{
		name: "a head node without its record waits for the last instance",
		patches: []patch{
			{"internal/bootstrap/bootstrap.go", "f.abandonIfOnlyRecordIsLost(n)", ""},
			{"internal/bootstrap/next_generation.go", " || lacksOnlyRecord(n)", ""},
		},
		check: "service-nodes", breaks: "liveness", seeds: "400",
	},
}
