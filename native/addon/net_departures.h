#pragma once
#include <stdint.h>

#include "bpf.h"

// Adds to the program at a container's interface, for a frame to another node of the network with this id: it ends if it can pack and send the frame
// itself. Otherwise it goes on with the frame unchanged, which then has to leave by the VXLAN device. Of the registers it keeps r6.
void AddDeparture(BpfCode& c, uint32_t vni);
