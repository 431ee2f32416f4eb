// Frames between containers of a cluster's network go past the bridge, and without the turns through queues of received packets that its ports take: a
// program of eBPF at the VXLAN device, and one at the outer end of each container's interface, look the receiver up in a common table. A container of
// this host gets the frame at once; other frames of containers leave by the VXLAN device. What is for several, or for the bridge itself, it still carries.
#include "net_shortcut.h"

#include <linux/if_ether.h>
#include <linux/pkt_cls.h>
#include <linux/pkt_sched.h>
#include <netinet/in.h>
#include <string.h>

#include "bpf.h"

namespace {

constexpr uint16_t kPriority = 1;
constexpr uint32_t kHandle = 1;
constexpr uint32_t kMostPorts = 2048;  // a bridge has at most 1024
constexpr uint32_t kBridge = 0;        // in place of a link

struct Key {
  uint8_t mac[6];
  uint8_t zero[2];
  explicit Key(const std::vector<uint8_t>& from) : mac{}, zero{} { memcpy(mac, from.data(), sizeof mac); }
};

// `away`: the device for frames to receivers that are not in the table; without one the bridge decides about them.
Fd Program(int table, uint32_t away = 0) {
  constexpr int kKey = -8;
  BpfCode c;
  BpfCode::Place bridge, elsewhere;
  c.atInterface();
  c.frame(ETH_ALEN, bridge);
  c.load(BPF_B, BPF_REG_4, BPF_REG_7, 0);
  c.jump(BPF_JSET, BPF_REG_4, 1, bridge);  // for several
  c.load(BPF_W, BPF_REG_4, BPF_REG_7, 0);
  c.store(BPF_W, BPF_REG_10, kKey, BPF_REG_4);
  c.load(BPF_H, BPF_REG_4, BPF_REG_7, 4);
  c.store(BPF_W, BPF_REG_10, kKey + 4, BPF_REG_4);
  c.lookUp(table, kKey, elsewhere);
  c.load(BPF_W, BPF_REG_7, BPF_REG_0, 0);
  c.jump(BPF_JEQ, BPF_REG_7, kBridge, bridge);
  // The device took the frame for another host's, since the address is not its own.
  c.copy(BPF_REG_1, BPF_REG_6);
  c.set(BPF_REG_2, 0 /* PACKET_HOST */);
  c.call(BPF_FUNC_skb_change_type);
  c.toPeer(BPF_REG_7);
  c.here(elsewhere);
  if (away) c.toLink(away);
  c.here(bridge);
  c.exit(TC_ACT_UNSPEC);
  return c.load(BPF_PROG_TYPE_SCHED_CLS);
}

// The error of one request; 0 for success.
int Send(NlSocket& socket, NlMessage& m) {
  int error = 0;
  std::vector<NlMessage*> one = {&m};
  socket.transact(one, [&](size_t, int e, const char*) { error = e; });
  return error;
}

tcmsg At(uint32_t device, uint32_t parent, uint32_t handle, uint32_t info = 0) {
  tcmsg t = {};
  t.tcm_family = AF_UNSPEC;
  t.tcm_ifindex = static_cast<int>(device);
  t.tcm_parent = parent;
  t.tcm_handle = handle;
  t.tcm_info = info;
  return t;
}

constexpr uint32_t kArriving = TC_H_MAKE(TC_H_CLSACT, TC_H_MIN_INGRESS);

// Where programs of a device are held.
NlMessage Holder(int type, int flags, uint32_t device) {
  tcmsg t = At(device, TC_H_CLSACT, TC_H_MAKE(TC_H_CLSACT, 0));
  NlMessage m(type, flags, &t, sizeof t);
  m.str(TCA_KIND, "clsact");
  return m;
}

bool Attach(NlSocket& socket, uint32_t device, int program) {
  if (program < 0) return false;
  NlMessage holder = Holder(RTM_NEWQDISC, NLM_F_CREATE | NLM_F_EXCL, device);
  int error = Send(socket, holder);
  if (error && error != EEXIST) return false;
  tcmsg t = At(device, kArriving, kHandle, TC_H_MAKE(kPriority << 16, htons(ETH_P_ALL)));
  NlMessage m(RTM_NEWTFILTER, NLM_F_CREATE, &t, sizeof t);  // one that is there is replaced, and no frame is without it meanwhile
  m.str(TCA_KIND, "bpf");
  size_t options = m.begin(TCA_OPTIONS);
  m.u32(TCA_BPF_FD, static_cast<uint32_t>(program));
  m.str(TCA_BPF_NAME, "shoal");
  m.u32(TCA_BPF_FLAGS, TCA_BPF_FLAG_ACT_DIRECT);
  m.end(options);
  return Send(socket, m) == 0;
}

void Detach(NlSocket& socket, uint32_t device) {
  NlMessage none = Holder(RTM_DELQDISC, 0, device);
  Send(socket, none);
}

// The table of the device's program: what was made outlives the process that made it.
Fd TableOf(NlSocket& socket, uint32_t device) {
  tcmsg t = At(device, kArriving, 0);
  NlMessage m(RTM_GETTFILTER, 0, &t, sizeof t);
  uint32_t id = 0;
  try {
    socket.dump(m, [&](const struct nlmsghdr* h) {
      auto* found = static_cast<const tcmsg*>(NLMSG_DATA(h));
      auto all = NlAttributes(TCA_RTA(found), TCA_PAYLOAD(h), TCA_MAX);
      if (!all[TCA_OPTIONS]) return;
      auto own = NlAttributes(RTA_DATA(all[TCA_OPTIONS]), RTA_PAYLOAD(all[TCA_OPTIONS]), TCA_BPF_MAX);
      if (own[TCA_BPF_ID]) id = *static_cast<const uint32_t*>(RTA_DATA(own[TCA_BPF_ID]));
    });
  } catch (const NetError&) {
    return Fd();  // a container joins and leaves without
  }
  uint32_t table = 0;
  struct bpf_prog_info about = {};
  about.nr_map_ids = 1;
  about.map_ids = reinterpret_cast<uintptr_t>(&table);
  if (id == 0 || !BpfDescribe(BpfOpen(BPF_PROG_GET_FD_BY_ID, id), about) || about.nr_map_ids != 1) return Fd();
  return BpfOpen(BPF_MAP_GET_FD_BY_ID, table);
}

bool Put(int table, const std::vector<uint8_t>& mac, uint32_t link) {
  Key key(mac);
  return BpfPut(table, &key, &link);
}

}  // namespace

void MakeShortcuts(NlSocket& socket, uint32_t device, const std::vector<uint8_t>& own, const std::vector<ShortcutPort>& ports) {
  Fd table = BpfTable(sizeof(Key), sizeof(uint32_t), kMostPorts);
  bool ok = table.get() >= 0 && Put(table.get(), own, kBridge);
  for (const ShortcutPort& p : ports) ok = ok && Put(table.get(), p.mac, p.link);
  if (ok) ok = Attach(socket, device, Program(table.get()).get());
  // What was there before may lead to a container that has gone.
  if (!ok) Detach(socket, device);
  Fd leaving = ok && !ports.empty() ? Program(table.get(), device) : Fd();
  for (const ShortcutPort& p : ports)
    if (!Attach(socket, p.link, leaving.get())) Detach(socket, p.link);
}

void AddShortcut(NlSocket& socket, uint32_t device, const ShortcutPort& port) {
  Fd table = TableOf(socket, device);
  if (table.get() >= 0 && Put(table.get(), port.mac, port.link)) Attach(socket, port.link, Program(table.get(), device).get());
}

void RemoveShortcut(NlSocket& socket, uint32_t device, const std::vector<uint8_t>& mac) {
  Fd table = TableOf(socket, device);
  if (table.get() < 0) return;
  Key key(mac);
  BpfRemove(table.get(), &key);
}
