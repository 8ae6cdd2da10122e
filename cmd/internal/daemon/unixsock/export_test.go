package unixsock

// These helpers also serve the tests of the servers, which import this package.
var (
	Closing             = closing
	DialAs              = dialAs
	Eventually          = eventually
	ExpectAnswer        = expectAnswer
	ListenAsOnOldKernel = listenAsOnOldKernel
	PublicSocket        = publicSocket
	SendSlowDescriptor  = sendSlowDescriptor
	Start               = start
)
