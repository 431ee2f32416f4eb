#include "bpf.h"

#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

constexpr char kName[] = "shoal";  // of all programs, as bpftool(8) shows it
// BPF_TCX_INGRESS, BPF_TCX_EGRESS and BPF_F_BEFORE, which headers before 6.6 lack.
constexpr uint32_t kIngress = 46, kEgress = 47, kBefore = 1 << 3;
constexpr uint32_t kMostAtDevice = 64;  // the kernel's limit

int Bpf(int command, union bpf_attr& a) { return static_cast<int>(syscall(SYS_bpf, command, &a, sizeof a)); }

static Fd Map(enum bpf_map_type type, uint32_t flags, size_t keySize, size_t valueSize, uint32_t most) {
  union bpf_attr a = {};
  a.map_type = type;
  a.map_flags = flags;
  a.key_size = keySize;
  a.value_size = valueSize;
  a.max_entries = most;
  return Fd(Bpf(BPF_MAP_CREATE, a));
}

Fd BpfTable(size_t keySize, size_t valueSize, uint32_t most) { return Map(BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC, keySize, valueSize, most); }

Fd BpfArrayOfEach(size_t valueSize, uint32_t length) { return Map(BPF_MAP_TYPE_PERCPU_ARRAY, 0, sizeof(uint32_t), valueSize, length); }

static union bpf_attr Element(int table, const void* key) {
  union bpf_attr a = {};
  a.map_fd = table;
  a.key = reinterpret_cast<uintptr_t>(key);
  return a;
}

bool BpfPut(int table, const void* key, const void* value) {
  union bpf_attr a = Element(table, key);
  a.value = reinterpret_cast<uintptr_t>(value);
  return Bpf(BPF_MAP_UPDATE_ELEM, a) == 0;
}

void BpfRemove(int table, const void* key) {
  union bpf_attr a = Element(table, key);
  Bpf(BPF_MAP_DELETE_ELEM, a);
}

Fd BpfOpen(int command, uint32_t id) {
  union bpf_attr a = {};
  a.prog_id = id;  // the same place for tables
  return Fd(Bpf(command, a));
}

bool BpfDescribe(const Fd& program, struct bpf_prog_info& about) {
  union bpf_attr a = {};
  a.info.bpf_fd = program.get();
  a.info.info_len = sizeof about;
  a.info.info = reinterpret_cast<uintptr_t>(&about);
  return program.get() >= 0 && Bpf(BPF_OBJ_GET_INFO_BY_FD, a) == 0;
}

Fd BpfAttach(const Fd& program, uint32_t device, Direction direction) {
  union bpf_attr a = {};
  a.link_create.prog_fd = program.get();
  a.link_create.target_fd = device;
  a.link_create.attach_type = direction == Direction::kArriving ? kIngress : kEgress;
  a.link_create.flags = direction == Direction::kArriving ? 0 : kBefore;
  return Fd(program.get() < 0 ? -1 : Bpf(BPF_LINK_CREATE, a));
}

// Ours among the programs for frames that arrive at a device; none if there is none.
static Fd Installed(uint32_t device) {
  uint32_t ids[kMostAtDevice];
  union bpf_attr a = {};
  a.query.target_fd = device;
  a.query.attach_type = kIngress;
  a.query.prog_ids = reinterpret_cast<uintptr_t>(ids);
  a.query.prog_cnt = kMostAtDevice;
  if (Bpf(BPF_PROG_QUERY, a) < 0) return Fd();
  for (uint32_t i = 0; i < a.query.prog_cnt; i++) {
    Fd program = BpfOpen(BPF_PROG_GET_FD_BY_ID, ids[i]);
    struct bpf_prog_info about = {};
    if (BpfDescribe(program, about) && strcmp(about.name, kName) == 0) return program;
  }
  return Fd();
}

bool BpfInstall(const Fd& program, uint32_t device) {
  Fd before = Installed(device);
  union bpf_attr a = {};
  a.target_fd = device;
  a.attach_bpf_fd = program.get();
  a.attach_type = kIngress;
  if (before.get() >= 0) {
    a.attach_flags = BPF_F_REPLACE;
    a.replace_bpf_fd = before.get();
  }
  return program.get() >= 0 && Bpf(BPF_PROG_ATTACH, a) == 0;
}

void BpfCode::add(int code, int dst, int src, int offset, int32_t imm) {
  struct bpf_insn i = {};
  i.code = code;
  i.dst_reg = dst;
  i.src_reg = src;
  i.off = offset;
  i.imm = imm;
  code_.push_back(i);
}

void BpfCode::leap(int code, int dst, int src, int32_t imm, Place& to) {
  to.push_back(code_.size());
  add(code, dst, src, 0, imm);
}

void BpfCode::here(const Place& place) {
  for (size_t from : place) code_[from].off = code_.size() - from - 1;
}

void BpfCode::table(int to, int fd) {
  add(BPF_LD | BPF_DW | BPF_IMM, to, BPF_PSEUDO_MAP_FD, 0, fd);
  add(0);
}

void BpfCode::set64(int to, uint64_t value) {
  add(BPF_LD | BPF_DW | BPF_IMM, to, 0, 0, static_cast<int32_t>(value));
  add(0, 0, 0, 0, static_cast<int32_t>(value >> 32));
}

void BpfCode::exit(int32_t result) {
  set(BPF_REG_0, result);
  exit();
}

void BpfCode::lookUp(int fd, int key, Place& missing) {
  table(BPF_REG_1, fd);
  copy(BPF_REG_2, BPF_REG_10);
  plus(BPF_REG_2, key);
  call(BPF_FUNC_map_lookup_elem);
  jump(BPF_JEQ, BPF_REG_0, 0, missing);
}

void BpfCode::frame(int bytes, Place& shorter) {
  load(BPF_W, BPF_REG_7, BPF_REG_6, offsetof(struct __sk_buff, data));
  load(BPF_W, BPF_REG_3, BPF_REG_6, offsetof(struct __sk_buff, data_end));
  copy(BPF_REG_4, BPF_REG_7);
  plus(BPF_REG_4, bytes);
  jumpBy(BPF_JGT, BPF_REG_4, BPF_REG_3, shorter);
}

void BpfCode::expect(int size, int at, uint32_t value, Place& other) {
  load(size, BPF_REG_4, BPF_REG_7, at);
  leap(BPF_JMP32 | BPF_JNE | BPF_K, BPF_REG_4, 0, static_cast<int32_t>(value), other);
}

void BpfCode::overwrite(int from, int offset, int bytes) {
  copy(BPF_REG_1, BPF_REG_6);
  set(BPF_REG_2, 0);
  copy(BPF_REG_3, from);
  plus(BPF_REG_3, offset);
  set(BPF_REG_4, bytes);
  set(BPF_REG_5, 0);
  call(BPF_FUNC_skb_store_bytes);
}

void BpfCode::toPeer(int link) {
  copy(BPF_REG_1, link);
  set(BPF_REG_2, 0);
  call(BPF_FUNC_redirect_peer);
  exit();
}

void BpfCode::toLink(uint32_t link) {
  set(BPF_REG_1, link);
  set(BPF_REG_2, 0);
  call(BPF_FUNC_redirect);
  exit();
}

Fd BpfCode::load(enum bpf_prog_type type, enum bpf_attach_type attach) const {
  union bpf_attr a = {};
  a.prog_type = type;
  memcpy(a.prog_name, kName, sizeof kName);
  a.expected_attach_type = attach;
  a.insns = reinterpret_cast<uintptr_t>(code_.data());
  a.insn_cnt = code_.size();
  a.license = reinterpret_cast<uintptr_t>("Apache-2.0");
  return Fd(Bpf(BPF_PROG_LOAD, a));
}
