// Takes TCP frames of cluster networks out of their VXLAN packets where they arrive, at the interface of the host, and hands them to the network's
// namespace: past the host's way for packets, its rules, the socket for VXLAN and the device, which together cost more than everything else on the way.
// Whatever is not quite usual goes that way as before. The program of eBPF ends with this process.
#include <arpa/inet.h>
#include <linux/if_ether.h>
#include <linux/pkt_cls.h>
#include <linux/pkt_sched.h>
#include <net/if.h>
#include <netinet/in.h>
#include <string.h>

#include "bpf.h"
#include "net_held.h"
#include "net_internal.h"
#include "net_rtnl.h"
#include "vxlan_packet.h"

namespace {

using namespace vxlan;

constexpr uint32_t kMostMembers = 4096;
constexpr int kCongested = 3;  // the two lowest bits of the second byte (RFC 3168)

// Whether somebody has rules of tc(8) for what arrives there: they would not see the frames.
bool HasRules(uint32_t device) {
  NlSocket socket(NETLINK_ROUTE);
  tcmsg t = {};
  t.tcm_family = AF_UNSPEC;
  t.tcm_ifindex = static_cast<int>(device);
  NlMessage m(RTM_GETQDISC, 0, &t, sizeof t);
  bool has = false;
  socket.dump(m, [&](const struct nlmsghdr* h) {
    auto* found = static_cast<const tcmsg*>(NLMSG_DATA(h));
    has = has || (found->tcm_ifindex == t.tcm_ifindex && found->tcm_parent == TC_H_INGRESS);  // the same number as TC_H_CLSACT
  });
  return has;
}

class Arrivals {
 public:
  // False if the kernel cannot or may not do it.
  bool open(const std::string& device, uint32_t address, uint16_t port) {
    uint32_t index = if_nametoindex(device.c_str());
    if (index == 0 || HasRules(index)) return false;
    members_ = BpfTable(sizeof(uint32_t), sizeof(uint32_t), kMostMembers);
    ways_ = BpfTable(sizeof(uint32_t), sizeof(uint32_t), kMostNetworks);
    if (members_.get() < 0 || ways_.get() < 0) return false;
    link_ = BpfAttach(program(address, port), index, Direction::kArriving);
    return link_.get() >= 0;
  }

  void member(uint32_t address, bool isOne) {
    if (isOne) BpfPut(members_.get(), &address, &address);
    else BpfRemove(members_.get(), &address);
  }

  // Frames with this VXLAN id go to the other end of the link; "": they go the usual way.
  void way(uint32_t vni, const std::string& link) {
    uint32_t key = VniWord(vni), index = link.empty() ? 0 : if_nametoindex(link.c_str());
    if (index != 0) BpfPut(ways_.get(), &key, &index);
    else BpfRemove(ways_.get(), &key);
  }

 private:
  Fd program(uint32_t address, uint16_t port) {
    constexpr int kHeader = -16, kKey = -24;
    BpfCode c;
    BpfCode::Place usual;
    c.atInterface();
    c.frame(kOuter + kIp + kIpLength, usual);
    ExpectPacket(c, port, usual);
    c.expect(BPF_W, kTo, address, usual);
    // A router's note that it is congested has to be copied to the inner packet.
    c.load(BPF_B, BPF_REG_4, BPF_REG_7, kIp + 1);
    c.mask(BPF_REG_4, kCongested);
    c.jump(BPF_JEQ, BPF_REG_4, kCongested, usual);
    // To a container itself, not through it to another one: a packet that is forwarded again must not have been unpacked here.
    ExpectTcp(c, kOuter, usual);
    ExpectContainer(c, kOuter, kOuter + kTo, usual);
    // The frame's own header, for later, and the keys.
    for (int i = 0; i < 12; i += 4) {
      c.load(BPF_W, BPF_REG_4, BPF_REG_7, kOuter + i);
      c.store(BPF_W, BPF_REG_10, kHeader + i, BPF_REG_4);
    }
    c.put(BPF_W, BPF_REG_10, kHeader + 12, htons(ETH_P_IP));
    c.load(BPF_W, BPF_REG_4, BPF_REG_7, kFrom);
    c.store(BPF_W, BPF_REG_10, kKey, BPF_REG_4);
    c.load(BPF_W, BPF_REG_4, BPF_REG_7, kVni);
    c.store(BPF_W, BPF_REG_10, kKey + 4, BPF_REG_4);
    c.lookUp(members_.get(), kKey, usual);
    c.lookUp(ways_.get(), kKey + 4, usual);
    c.load(BPF_W, BPF_REG_7, BPF_REG_0, 0);
    c.copy(BPF_REG_1, BPF_REG_6);
    c.set(BPF_REG_2, -kOuter);
    c.set(BPF_REG_3, BPF_ADJ_ROOM_MAC);
    c.set(BPF_REG_4, BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_NO_CSUM_RESET);
    c.call(BPF_FUNC_skb_adjust_room);
    c.jump(BPF_JNE, BPF_REG_0, 0, usual);
    // What the interface has checked was checked for the outer packet first.
    c.copy(BPF_REG_1, BPF_REG_6);
    c.set(BPF_REG_2, BPF_CSUM_LEVEL_DEC);
    c.call(BPF_FUNC_csum_level);
    c.overwrite(BPF_REG_10, kHeader, ETH_HLEN);
    c.toPeer(BPF_REG_7);
    c.here(usual);
    c.exit(TC_ACT_UNSPEC);
    return c.load(BPF_PROG_TYPE_SCHED_CLS);
  }

  Fd members_, ways_, link_;
};

}  // namespace

// netArrivals(device, address, port) -> { member(address, isOne), way(vni, link), close() }, or null if the kernel cannot or may not do it.
Napi::Value NetArrivals(const Napi::CallbackInfo& info) {
  std::string device = info[0].ToString(), address = info[1].ToString();
  uint16_t port = static_cast<uint32_t>(info[2].ToNumber());
  return OpenHeld<Arrivals>(
      info.Env(), [=](Arrivals& a) { return a.open(device, Ipv4(address), port); },
      [](auto add) {
        // Single entries take a microsecond, so they need no thread.
        add("member", [](auto& a, const Napi::CallbackInfo& i) {
          if (a) a->member(Ipv4(i[0].ToString()), i[1].ToBoolean());
        });
        add("way", [](auto& a, const Napi::CallbackInfo& i) {
          if (a) a->way(i[0].ToNumber(), i[1].ToString());
        });
      });
}
