package words

import "fmt"

// Size returns a number of bytes for people, such as "512 B", "1.5 MiB" or "256 MiB".
func Size(bytes uint64) string {
	if bytes < 1024 {
		return fmt.Sprintf("%d B", bytes)
	}

	units := []string{"KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	value := float64(bytes) / 1024
	for value >= 1023.5 {
		value /= 1024
		units = units[1:]
	}

	if value < 9.95 {
		return fmt.Sprintf("%.1f %s", value, units[0])
	}
	return fmt.Sprintf("%.0f %s", value, units[0])
}
