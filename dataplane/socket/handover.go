package socket

import (
	"fmt"

	"rollcall/control/rules"
)

// ReadRegisters returns the registers that a socket plane of the cluster left in the file path during this boot, or nil
// if it left none.
func ReadRegisters(path, cluster string) (*[rules.Places]rules.Register, error) {
	registers, file, err := openRegisterFile(path, cluster)
	if file != nil {
		err = file.close()
	}
	if err != nil {
		return nil, fmt.Errorf("read the socket plane's registers: %w", err)
	}
	return registers, nil
}

// WriteRegisters writes registers to the file path, so that the next socket plane of the cluster continues with them.
func WriteRegisters(path, cluster string, registers *[rules.Places]rules.Register) error {
	file, err := createRegisterFile(path, cluster, registers)
	if err != nil {
		return fmt.Errorf("write the socket plane's registers: %w", err)
	}
	return file.close()
}
