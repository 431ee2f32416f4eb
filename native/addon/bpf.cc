#include "bpf.h"

#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

constexpr char kName[] = "shoal";  // of all programs, as bpftool(8) shows it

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
