// This file keeps node_modules out of ./... and out of the rollcall module.
module browser

go 1.26.0
