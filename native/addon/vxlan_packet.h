// What programs of eBPF know of VXLAN packets (RFC 7348) with TCP over IPv4 inside. The checks are for the frame that r7 points to.
#pragma once
#include <arpa/inet.h>
#include <linux/if_ether.h>

#include <string>

#include "bpf.h"

namespace vxlan {

// Where things are, in bytes from the beginning of a frame: the outer one, or the inner one at kOuter.
enum : int {
  kSourceMac = ETH_ALEN,
  kType = 12,
  kIp = ETH_HLEN,
  kIpLength = 20,  // without options
  kTotal = kIp + 2,
  kId = kIp + 4,
  kFragment = kIp + 6,
  kProtocol = kIp + 9,
  kChecksum = kIp + 10,
  kFrom = kIp + 12,
  kTo = kIp + 16,
  kTransport = kIp + kIpLength,
  kPort = kTransport + 2,
  kUdpLength = kTransport + 4,
  kUdpChecksum = kTransport + 6,
  kVxlan = kTransport + 8,
  kVni = kVxlan + 4,
  kOuter = kVxlan + 8,
  kSequence = kTransport + 4,  // of TCP, as the next
  kDataOffset = kTransport + 12,
};

constexpr uint32_t kMostNetworks = 4096;

inline uint32_t Ipv4(const std::string& text) {  // 0 if it is none
  struct in_addr a = {};
  inet_pton(AF_INET, text.c_str(), &a);
  return a.s_addr;
}

// The id as it stands in packets.
inline uint32_t VniWord(uint32_t vni) { return htonl(vni << 8); }

// The frame at this offset has IPv4 with this protocol, without options, and is no fragment.
inline void ExpectIpv4(BpfCode& c, int at, int protocol, BpfCode::Place& other) {
  c.expect(BPF_B, at + kProtocol, protocol, other);
  c.expect(BPF_H, at + kType, htons(ETH_P_IP), other);
  c.expect(BPF_B, at + kIp, 0x45, other);
  c.load(BPF_H, BPF_REG_4, BPF_REG_7, at + kFragment);
  c.jump(BPF_JSET, BPF_REG_4, htons(0x3fff), other);
}

inline void ExpectTcp(BpfCode& c, int at, BpfCode::Place& other) { ExpectIpv4(c, at, IPPROTO_TCP, other); }

// It is a plain VXLAN packet for this port.
inline void ExpectPacket(BpfCode& c, uint16_t port, BpfCode::Place& other) {
  ExpectIpv4(c, 0, IPPROTO_UDP, other);
  c.expect(BPF_H, kPort, htons(port), other);
  c.expect(BPF_W, kVxlan, htonl(0x08000000), other);
}

// The MAC address at one offset is that of the container with the IPv4 address at the other: 02:42, then that address.
inline void ExpectContainer(BpfCode& c, int mac, int address, BpfCode::Place& other) {
  c.expect(BPF_H, mac, htons(0x0242), other);
  c.load(BPF_W, BPF_REG_4, BPF_REG_7, mac + 2);
  c.load(BPF_W, BPF_REG_5, BPF_REG_7, address);
  c.jumpBy(BPF_JNE, BPF_REG_4, BPF_REG_5, other);
}

}  // namespace vxlan
