// The overlay fast path: bypasses an overlay network's bridge with bpf_redirect_peer, which also avoids the per-CPU backlog queue of a veth pair.
//
// A tc ingress filter on the VXLAN device, and one on the bridge port of each container, look up the destination MAC address in a shared map. A frame
// for a local container goes straight into that container's namespace; other unicast frames of containers go to the VXLAN device. Broadcast, multicast
// and frames for the bridge itself stay with the bridge. Filters and map outlive the daemon.
#include <errno.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/pkt_cls.h>
#include <linux/pkt_sched.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stddef.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <initializer_list>

#include "bpf.h"
#include "net_internal.h"
#include "net_rtnl.h"

namespace {

// The map: MAC address -> ifindex of the container's bridge port, or kBridge.
struct MacKey {
  uint32_t high;
  uint32_t low;  // the last two bytes, zero-extended
};
constexpr uint32_t kBridge = 0;
constexpr uint32_t kMaxEntries = 2 * 1024 + 1;  // both MAC addresses of each of a bridge's 1024 ports, and its own

constexpr uint32_t kFilterPriority = 1;
constexpr uint32_t kFilterHandle = 1;
constexpr uint32_t kIngress = TC_H_MAKE(TC_H_CLSACT, TC_H_MIN_INGRESS);

MacKey KeyOf(const std::string& mac) {
  std::vector<uint8_t> bytes = ParseMac(mac);
  uint32_t high = 0;
  uint16_t low = 0;
  memcpy(&high, bytes.data(), sizeof high);
  memcpy(&low, bytes.data() + sizeof high, sizeof low);
  return {high, low};
}

// `vxlan`: the ifindex that gets frames for unknown addresses; with 0 the bridge gets them.
Fd LoadProgram(const Fd& map, uint32_t vxlan) {
  constexpr int16_t kKey = -static_cast<int16_t>(sizeof(MacKey));  // on the stack
  const bpf_insn toBridge = BPF_MOV64_IMM(BPF_REG_0, TC_ACT_UNSPEC);
  return BpfProgLoad(BPF_PROG_TYPE_SCHED_CLS, {
      BPF_MOV64_REG(BPF_REG_6, BPF_REG_1),

      // if (skb->data + ETH_ALEN > skb->data_end) return TC_ACT_UNSPEC;
      BPF_LDX_MEM(BPF_W, BPF_REG_7, BPF_REG_6, offsetof(__sk_buff, data)),
      BPF_LDX_MEM(BPF_W, BPF_REG_3, BPF_REG_6, offsetof(__sk_buff, data_end)),
      BPF_MOV64_REG(BPF_REG_4, BPF_REG_7),
      BPF_ALU64_IMM(BPF_ADD, BPF_REG_4, ETH_ALEN),
      BPF_JMP_REG(BPF_JLE, BPF_REG_4, BPF_REG_3, 2),
      toBridge,
      BPF_EXIT_INSN(),

      // if (is_multicast_ether_addr(eth->h_dest)) return TC_ACT_UNSPEC;
      BPF_LDX_MEM(BPF_B, BPF_REG_4, BPF_REG_7, 0),
      BPF_ALU64_IMM(BPF_AND, BPF_REG_4, 1),
      BPF_JMP_IMM(BPF_JEQ, BPF_REG_4, 0, 2),
      toBridge,
      BPF_EXIT_INSN(),

      // port = bpf_map_lookup_elem(map, eth->h_dest);
      BPF_LDX_MEM(BPF_W, BPF_REG_4, BPF_REG_7, 0),
      BPF_STX_MEM(BPF_W, BPF_REG_10, BPF_REG_4, kKey),
      BPF_LDX_MEM(BPF_H, BPF_REG_4, BPF_REG_7, 4),
      BPF_STX_MEM(BPF_W, BPF_REG_10, BPF_REG_4, kKey + 4),
      BPF_LD_MAP_FD(BPF_REG_1, map.get()),
      BPF_MOV64_REG(BPF_REG_2, BPF_REG_10),
      BPF_ALU64_IMM(BPF_ADD, BPF_REG_2, kKey),
      BPF_EMIT_CALL(BPF_FUNC_map_lookup_elem),

      // if (!port) return vxlan ? bpf_redirect(vxlan, 0) : TC_ACT_UNSPEC;
      BPF_JMP_IMM(BPF_JNE, BPF_REG_0, 0, 4),
      BPF_MOV64_IMM(BPF_REG_1, static_cast<int32_t>(vxlan)),
      BPF_MOV64_IMM(BPF_REG_2, 0),
      vxlan != 0 ? BPF_EMIT_CALL(BPF_FUNC_redirect) : toBridge,
      BPF_EXIT_INSN(),

      // if (*port == kBridge) return TC_ACT_UNSPEC;
      BPF_LDX_MEM(BPF_W, BPF_REG_7, BPF_REG_0, 0),
      BPF_JMP_IMM(BPF_JNE, BPF_REG_7, kBridge, 2),
      toBridge,
      BPF_EXIT_INSN(),

      // bpf_skb_change_type(skb, PACKET_HOST); the receiving device has set PACKET_OTHERHOST, which the container would drop.
      BPF_MOV64_REG(BPF_REG_1, BPF_REG_6),
      BPF_MOV64_IMM(BPF_REG_2, PACKET_HOST),
      BPF_EMIT_CALL(BPF_FUNC_skb_change_type),

      // return bpf_redirect_peer(*port, 0);
      BPF_MOV64_REG(BPF_REG_1, BPF_REG_7),
      BPF_MOV64_IMM(BPF_REG_2, 0),
      BPF_EMIT_CALL(BPF_FUNC_redirect_peer),
      BPF_EXIT_INSN(),
  });
}

// A Bag has no entry for an empty list.
std::vector<std::string> ListOf(const Bag& request, const char* key) {
  auto found = request.lists.find(key);
  return found == request.lists.end() ? std::vector<std::string>() : found->second;
}

tcmsg TcHeader(uint32_t ifindex, uint32_t parent) {
  tcmsg header = {};
  header.tcm_family = AF_UNSPEC;
  header.tcm_ifindex = static_cast<int>(ifindex);
  header.tcm_parent = parent;
  return header;
}

NlMessage ClsactRequest(int type, int flags, uint32_t ifindex) {
  tcmsg header = TcHeader(ifindex, TC_H_CLSACT);
  header.tcm_handle = TC_H_MAKE(TC_H_CLSACT, 0);
  NlMessage request(type, flags, &header, sizeof header);
  request.str(TCA_KIND, "clsact");
  return request;
}

// Works in the calling thread's network namespace. Links that are gone are skipped: a container may exit at any time.
class FastPath {
 public:
  void attach(const Bag& request) {
    uint32_t vxlan = ifindex(request.str("vxlan"));
    if (vxlan == 0) return;
    Fd map = BpfHashMapCreate(sizeof(MacKey), sizeof(uint32_t), kMaxEntries);
    update(map, request.str("bridgeMac"), kBridge);
    std::vector<std::string> macs = ListOf(request, "macs");
    std::vector<std::string> names = ListOf(request, "ports");
    std::vector<uint32_t> ports;
    for (size_t i = 0; i < macs.size(); i++) {
      uint32_t port = ifindex(names.at(i));
      if (port == 0) continue;
      update(map, macs[i], port);
      if (std::ranges::find(ports, port) == ports.end()) ports.push_back(port);
    }
    replaceFilter(vxlan, LoadProgram(map, 0));
    if (ports.empty()) return;
    Fd program = LoadProgram(map, vxlan);
    for (uint32_t port : ports) replaceFilter(port, program);
  }

  void add(const Bag& request) {
    uint32_t vxlan = ifindex(request.str("vxlan"));
    uint32_t port = ifindex(request.str("port"));
    if (vxlan == 0 || port == 0) return;
    Fd map = attachedMap(vxlan);
    update(map, request.str("mac"), port);
    replaceFilter(port, LoadProgram(map, vxlan));
  }

  void remove(const Bag& request) {
    uint32_t vxlan = ifindex(request.str("vxlan"));
    MacKey key = KeyOf(request.str("mac"));
    if (vxlan != 0) BpfMapDeleteElem(attachedMap(vxlan), &key);
  }

  void detach(const Bag& request) {
    for (const std::string& name : ListOf(request, "links")) {
      uint32_t link = ifindex(name);
      // The tolerated errors say that the link has no such qdisc, or the kernel no traffic control.
      if (link != 0) send(ClsactRequest(RTM_DELQDISC, 0, link), "deleting the clsact qdisc", {ENOENT, EINVAL, EOPNOTSUPP});
    }
  }

 private:
  static void update(const Fd& map, const std::string& mac, uint32_t port) {
    MacKey key = KeyOf(mac);
    BpfMapUpdateElem(map, &key, &port);
  }

  // 0 if there is no such link. if_nametoindex(3) would open a socket for each name.
  uint32_t ifindex(const std::string& name) const {
    ifreq request = {};
    name.copy(request.ifr_name, sizeof request.ifr_name - 1);
    if (ioctl(ioctls_.get(), SIOCGIFINDEX, &request) == 0) return request.ifr_ifindex;
    if (errno != ENODEV) Fail(errno, "ioctl", name, "SIOCGIFINDEX");
    return 0;
  }

  void send(NlMessage request, const char* stage, std::initializer_list<int> tolerated = {}) {
    std::vector<NlMessage*> requests = {&request};
    netlink_.transact(requests, [&](size_t, int error, const char* detail) {
      if (error != ENODEV && std::ranges::find(tolerated, error) == tolerated.end()) Fail(error, "rtnetlink", "", stage, detail);
    });
  }

  // Atomic: no frame passes between the old program and the new one.
  void replaceFilter(uint32_t link, const Fd& program) {
    send(ClsactRequest(RTM_NEWQDISC, NLM_F_CREATE | NLM_F_EXCL, link), "adding the clsact qdisc", {EEXIST});
    tcmsg header = TcHeader(link, kIngress);
    header.tcm_handle = kFilterHandle;
    header.tcm_info = TC_H_MAKE(kFilterPriority << 16, htons(ETH_P_ALL));
    NlMessage request(RTM_NEWTFILTER, NLM_F_CREATE, &header, sizeof header);
    request.str(TCA_KIND, "bpf");
    size_t options = request.begin(TCA_OPTIONS);
    request.u32(TCA_BPF_FD, static_cast<uint32_t>(program.get()));
    request.str(TCA_BPF_NAME, "shoal");
    request.u32(TCA_BPF_FLAGS, TCA_BPF_FLAG_ACT_DIRECT);
    request.end(options);
    send(std::move(request), "adding the tc filter");
  }

  // The map is found through the VXLAN device's filter, so the daemon holds no descriptor and pins nothing.
  Fd attachedMap(uint32_t vxlan) {
    tcmsg header = TcHeader(vxlan, kIngress);
    header.tcm_info = TC_H_MAKE(kFilterPriority << 16, 0);
    NlMessage request(RTM_GETTFILTER, 0, &header, sizeof header);
    uint32_t progId = 0;
    netlink_.dump(request, [&](const nlmsghdr* reply) {
      const auto* filter = static_cast<const tcmsg*>(NLMSG_DATA(reply));
      auto attributes = NlAttributes(TCA_RTA(filter), TCA_PAYLOAD(reply), TCA_MAX);
      if (!attributes[TCA_OPTIONS]) return;
      auto options = NlAttributes(RTA_DATA(attributes[TCA_OPTIONS]), RTA_PAYLOAD(attributes[TCA_OPTIONS]), TCA_BPF_MAX);
      if (options[TCA_BPF_ID]) memcpy(&progId, RTA_DATA(options[TCA_BPF_ID]), sizeof progId);
    });
    if (progId == 0) Fail(ENOENT, "rtnetlink", "", "reading the tc filter", "it was removed from the VXLAN device");
    return BpfMapOfProg(progId);
  }

  NlSocket netlink_{NETLINK_ROUTE};
  Fd ioctls_{socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
};

}  // namespace

// netFastPath(netns, request): FastPathRequest in src/overlay/native.ts
Napi::Value NetFastPath(const Napi::CallbackInfo& info) {
  std::string netns = StringOr(info[0]);
  Bag request = Bag::From(info[1].As<Napi::Object>());
  auto work = [netns, request] {
    EnterNetns(netns);
    FastPath fastPath;
    std::string op = request.str("op");
    if (op == "attach") fastPath.attach(request);
    else if (op == "add") fastPath.add(request);
    else if (op == "remove") fastPath.remove(request);
    else if (op == "detach") fastPath.detach(request);
    else Fail(EINVAL, "addon", netns, op, "no such operation");
  };
  return RunOnThread(info.Env(), work, [](Napi::Env env) { return env.Undefined(); });
}
