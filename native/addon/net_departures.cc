// Sends TCP frames of busy connections to other nodes past the VXLAN device and the host's way for packets, with the outer headers that the kernel has
// just given an earlier frame of the connection.
//
//   container's interface: no headers for this connection? ask for them, and send the frame by the device
//   host's interface:      the packet with that frame leaves: note its headers
//   container's interface: until the kernel's clock ticks, put them before each frame, and send it to the host's interface
//
// So nothing here knows routes, neighbours, MTUs, IPsec policies or where containers live, and a change of any of them counts after one tick, which is
// 1 to 10 ms. What the kernel drops, encrypts, cuts into fragments or sends by another interface is never noted. The program that notes ends with this
// process, and then all frames go by the device.
#include "net_departures.h"

#include <linux/ethtool.h>
#include <linux/pkt_cls.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "net_held.h"
#include "net_internal.h"
#include "vxlan_packet.h"

namespace {

using namespace vxlan;

// What is known of one connection, on one processor: a frame passes both programs on the same one.
struct Slot {
  uint64_t tick;  // when the headers were noted; kAsked while they are waited for
  uint32_t hash;  // the connection's, by the kernel
  uint32_t vni;
  uint32_t size;      // of the frame that was asked with, or of its segments; larger ones may not fit the path
  uint32_t sequence;  // that frame's
  uint32_t link;      // to the host, in the network's namespace
  uint32_t sum;       // of the outer IP header without length, id and checksum
  uint8_t unused[6];
  uint8_t outer[kOuter];
  uint8_t inner[16];  // the frame up to its type of service, which the outer header depends on
};
constexpr int kAsked = 0;
constexpr uint32_t kSlots = 256;  // a power of two; connections that share one within a tick go by the device

constexpr int kTick = offsetof(Slot, tick), kHash = offsetof(Slot, hash), kSlotVni = offsetof(Slot, vni), kSize = offsetof(Slot, size),
              kSlotSequence = offsetof(Slot, sequence), kLink = offsetof(Slot, link), kSum = offsetof(Slot, sum), kHeaders = offsetof(Slot, outer),
              kInner = offsetof(Slot, inner);
static_assert(kInner == kHeaders + kOuter && kInner % 8 == 0, "both are written as one piece, and the second is compared in words");

constexpr int kKey = -8;  // on the stack
constexpr int kLongestPacket = 0xffff;

// One for all networks of this process. Negative if the kernel refuses it.
int Slots() {
  static const int fd = BpfArrayOfEach(sizeof(Slot), kSlots).release();
  return fd;
}

// r8 points to the slot of the frame's connection, and r3 is its hash.
void FindSlot(BpfCode& c, BpfCode::Place& none) {
  c.load(BPF_W, BPF_REG_3, BPF_REG_6, offsetof(struct __sk_buff, hash));
  c.jump(BPF_JEQ, BPF_REG_3, 0, none);
  c.mask(BPF_REG_3, kSlots - 1);
  c.store(BPF_W, BPF_REG_10, kKey, BPF_REG_3);
  c.lookUp(Slots(), kKey, none);
  c.copy(BPF_REG_8, BPF_REG_0);
  c.load(BPF_W, BPF_REG_3, BPF_REG_6, offsetof(struct __sk_buff, hash));
}

// Goes on at `other` unless the slot has the register's value there.
void ExpectInSlot(BpfCode& c, int size, int field, int reg, BpfCode::Place& other) {
  c.load(size, BPF_REG_5, BPF_REG_8, field);
  c.jumpBy(BPF_JNE, BPF_REG_5, reg, other);
}

// The same for what the frame has at an offset.
void ExpectAsInSlot(BpfCode& c, int size, int field, int at, BpfCode::Place& other) {
  c.load(size, BPF_REG_4, BPF_REG_7, at);
  ExpectInSlot(c, size, field, BPF_REG_4, other);
}

// The slot is of this connection (r3), whose frame begins at this offset.
void ExpectConnection(BpfCode& c, int at, BpfCode::Place& other) {
  ExpectInSlot(c, BPF_W, kHash, BPF_REG_3, other);
  for (int i : {0, 8}) ExpectAsInSlot(c, BPF_DW, kInner + i, at + i, other);
}

void CopyToSlot(BpfCode& c, int size, int field, int at) {
  c.load(size, BPF_REG_4, BPF_REG_7, at);
  c.store(size, BPF_REG_8, field, BPF_REG_4);
}

// r2 is the size of the frame, or of the frames that it will be cut into.
void SegmentSize(BpfCode& c) {
  BpfCode::Place known;
  c.load(BPF_W, BPF_REG_2, BPF_REG_6, offsetof(struct __sk_buff, len));
  c.load(BPF_W, BPF_REG_4, BPF_REG_6, offsetof(struct __sk_buff, gso_size));
  c.jump(BPF_JEQ, BPF_REG_4, 0, known);
  c.load(BPF_B, BPF_REG_2, BPF_REG_7, kDataOffset);  // the upper half counts words
  c.mask(BPF_REG_2, 0xf0);
  c.shiftRight(BPF_REG_2, 2);
  c.plus(BPF_REG_2, kTransport);
  c.plusBy(BPF_REG_2, BPF_REG_4);
  c.here(known);
}

// Makes the slot's headers those of this frame, whose length is in r2. UDP's checksum stays 0: a program cannot have it computed for each segment.
void CompleteHeaders(BpfCode& c) {
  for (auto [field, from] : {std::pair(kUdpLength, kTransport), std::pair(kTotal, kIp)}) {
    c.copy(BPF_REG_3, BPF_REG_2);
    c.plus(BPF_REG_3, kOuter - from);
    c.toNetwork16(BPF_REG_3);
    c.store(BPF_H, BPF_REG_8, kHeaders + field, BPF_REG_3);
  }
  // Routers may make fragments, so packets need ids of their own. The inner one counts up by segments, as the outer one has to.
  CopyToSlot(c, BPF_H, kHeaders + kId, kId);
  c.plusBy(BPF_REG_3, BPF_REG_4);
  c.load(BPF_W, BPF_REG_4, BPF_REG_8, kSum);
  c.plusBy(BPF_REG_3, BPF_REG_4);
  for (int i = 0; i < 2; i++) {  // RFC 1071: what was carried is added, which may carry again
    c.copy(BPF_REG_4, BPF_REG_3);
    c.shiftRight(BPF_REG_4, 16);
    c.mask(BPF_REG_3, 0xffff);
    c.plusBy(BPF_REG_3, BPF_REG_4);
  }
  c.flip(BPF_REG_3, 0xffff);
  c.store(BPF_H, BPF_REG_8, kHeaders + kChecksum, BPF_REG_3);
}

// Puts them before the frame, or goes on at `failed` with the frame as it was.
void Pack(BpfCode& c, BpfCode::Place& failed) {
  constexpr uint64_t kTunnel = BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 | BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH | BPF_F_ADJ_ROOM_ENCAP_L2(ETH_HLEN);
  c.copy(BPF_REG_1, BPF_REG_6);
  c.set(BPF_REG_2, kOuter);
  c.set(BPF_REG_3, BPF_ADJ_ROOM_MAC);
  c.set64(BPF_REG_4, kTunnel | BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_NO_CSUM_RESET);
  c.call(BPF_FUNC_skb_adjust_room);
  c.jump(BPF_JNE, BPF_REG_0, 0, failed);
  c.overwrite(BPF_REG_8, kHeaders, kOuter + ETH_HLEN);
}

// Whether the interface cuts VXLAN packets into segments itself. Cards that do so also check the inner checksum; for the others, receivers rely on
// the outer one, which these packets lack.
bool KnowsTunnels(const std::string& device) {
  constexpr uint32_t kMostFeatures = 256;
  Fd asks(socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  auto ask = [&](void* command) {
    struct ifreq r = {};
    device.copy(r.ifr_name, sizeof r.ifr_name - 1);
    r.ifr_data = static_cast<char*>(command);
    return ioctl(asks.get(), SIOCETHTOOL, &r) >= 0;
  };
  // The kernel writes all names, whatever room there is: first it says how many blocks of 32 features it has.
  std::vector<uint32_t> forStates((sizeof(ethtool_gfeatures) + kMostFeatures / 32 * sizeof(ethtool_get_features_block)) / sizeof(uint32_t));
  auto* states = reinterpret_cast<ethtool_gfeatures*>(forStates.data());
  states->cmd = ETHTOOL_GFEATURES;
  states->size = kMostFeatures / 32;
  if (!ask(states) || states->size > kMostFeatures / 32) return false;
  std::vector<uint32_t> forNames((sizeof(ethtool_gstrings) + kMostFeatures * ETH_GSTRING_LEN) / sizeof(uint32_t));
  auto* names = reinterpret_cast<ethtool_gstrings*>(forNames.data());
  names->cmd = ETHTOOL_GSTRINGS;
  names->string_set = ETH_SS_FEATURES;
  if (!ask(names)) return false;
  for (uint32_t i = 0; i < names->len; i++)
    if (strncmp(reinterpret_cast<char*>(names->data) + i * ETH_GSTRING_LEN, "tx-udp_tnl-segmentation", ETH_GSTRING_LEN) == 0)
      return states->features[i / 32].active >> (i % 32) & 1;
  return false;
}

// The program at the host's interface.
class Departures {
 public:
  // False if the kernel cannot or may not do it, or the interface is not fit.
  bool open(const std::string& device, uint32_t address, uint16_t port) {
    uint32_t index = if_nametoindex(device.c_str());
    if (index == 0 || Slots() < 0 || !KnowsTunnels(device)) return false;
    ways_ = BpfTable(sizeof(uint32_t), sizeof(uint32_t), kMostNetworks);
    if (ways_.get() < 0) return false;
    link_ = BpfAttach(program(address, port), index, Direction::kLeaving);
    return link_.get() >= 0;
  }

  // Packets with this VXLAN id reach the interface by the link with this index in their network's namespace; 0: they go by the device.
  void way(uint32_t vni, uint32_t link) {
    uint32_t key = VniWord(vni);
    if (link != 0) BpfPut(ways_.get(), &key, &link);
    else BpfRemove(ways_.get(), &key);
  }

 private:
  Fd program(uint32_t address, uint16_t port) {
    BpfCode c;
    BpfCode::Place other;
    c.atInterface();
    c.frame(kOuter + kSequence + sizeof(uint32_t), other);
    ExpectPacket(c, port, other);
    c.expect(BPF_W, kFrom, address, other);
    FindSlot(c, other);
    c.load(BPF_DW, BPF_REG_4, BPF_REG_8, kTick);
    c.jump(BPF_JNE, BPF_REG_4, kAsked, other);
    // It has to be the very frame that was asked with. Containers on a macvlan network can send any packet by this interface, but cannot know these.
    ExpectConnection(c, kOuter, other);
    ExpectAsInSlot(c, BPF_W, kSlotSequence, kOuter + kSequence, other);
    ExpectAsInSlot(c, BPF_W, kSlotVni, kVni, other);
    c.store(BPF_W, BPF_REG_10, kKey, BPF_REG_4);
    c.lookUp(ways_.get(), kKey, other);
    c.load(BPF_W, BPF_REG_4, BPF_REG_0, 0);
    c.store(BPF_W, BPF_REG_8, kLink, BPF_REG_4);
    c.set(BPF_REG_3, 0);
    for (int at = 0; at < kOuter; at += 2) {
      CopyToSlot(c, BPF_H, kHeaders + at, at);
      if (at >= kIp && at < kTransport && at != kTotal && at != kId && at != kChecksum) c.plusBy(BPF_REG_3, BPF_REG_4);
    }
    c.store(BPF_W, BPF_REG_8, kSum, BPF_REG_3);
    c.put(BPF_H, BPF_REG_8, kHeaders + kUdpChecksum, 0);
    c.call(BPF_FUNC_jiffies64);
    c.store(BPF_DW, BPF_REG_8, kTick, BPF_REG_0);
    c.here(other);
    c.exit(TC_ACT_UNSPEC);
    return c.load(BPF_PROG_TYPE_SCHED_CLS);
  }

  Fd ways_, link_;
};

}  // namespace

void AddDeparture(BpfCode& c, uint32_t vni) {
  if (Slots() < 0) return;
  BpfCode::Place usual, ask;
  c.frame(kDataOffset + 1, usual);
  ExpectTcp(c, 0, usual);
  // What a container only forwards may come with a checksum of a card, which would not be true of the packet.
  ExpectContainer(c, kSourceMac, kFrom, usual);
  c.call(BPF_FUNC_jiffies64);
  c.copy(BPF_REG_9, BPF_REG_0);
  FindSlot(c, usual);
  SegmentSize(c);
  c.set32(BPF_REG_1, static_cast<int32_t>(VniWord(vni)));
  ExpectInSlot(c, BPF_DW, kTick, BPF_REG_9, ask);
  ExpectInSlot(c, BPF_W, kSlotVni, BPF_REG_1, ask);
  ExpectConnection(c, 0, ask);
  c.load(BPF_W, BPF_REG_4, BPF_REG_8, kSize);
  c.jumpBy(BPF_JGT, BPF_REG_2, BPF_REG_4, ask);
  c.load(BPF_W, BPF_REG_2, BPF_REG_6, offsetof(struct __sk_buff, len));
  c.jump(BPF_JGT, BPF_REG_2, kLongestPacket - kOuter, usual);
  CompleteHeaders(c);
  Pack(c, usual);
  c.load(BPF_W, BPF_REG_7, BPF_REG_8, kLink);
  c.toPeer(BPF_REG_7);
  c.here(ask);
  c.put(BPF_DW, BPF_REG_8, kTick, kAsked);
  c.store(BPF_W, BPF_REG_8, kSlotVni, BPF_REG_1);
  c.store(BPF_W, BPF_REG_8, kSize, BPF_REG_2);
  c.store(BPF_W, BPF_REG_8, kHash, BPF_REG_3);
  CopyToSlot(c, BPF_W, kSlotSequence, kSequence);
  for (int i : {0, 8}) CopyToSlot(c, BPF_DW, kInner + i, i);
  c.here(usual);
}

// netDepartures(device, address, port) -> { way(vni, link), close() }, or null if the kernel cannot or may not do it.
Napi::Value NetDepartures(const Napi::CallbackInfo& info) {
  std::string device = info[0].ToString(), address = info[1].ToString();
  uint16_t port = static_cast<uint32_t>(info[2].ToNumber());
  return OpenHeld<Departures>(
      info.Env(), [=](Departures& d) { return d.open(device, Ipv4(address), port); },
      [](auto add) {
        add("way", [](auto& d, const Napi::CallbackInfo& i) {
          if (d) d->way(i[0].ToNumber(), i[1].ToNumber());
        });
      });
}
