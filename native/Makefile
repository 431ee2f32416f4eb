# Everything native, with one command: make -C native
#   shoal-shim, shoal-runtime   musl
#   shoal-init                  musl: pid 1 of containers with --init
#   shoal-httpd                 musl: the lab's web page on hosts without busybox
#   shoal-lab-enter             musl: runs a command on a host of a lab
#   shoal-relay                 musl: published ports that rules cannot lead
#   shoal-resolver              musl: containers' name servers
#   shoal-compress              musl, zlib: what a log's rotation left
#   shoal-lease                 nettle: leases and fences of volumes with automatic failover
#   shoal-layer                 libarchive
#   shoal-logs                  zstd, PCRE2, zlib: compresses and searches kept logs
#   shoal-tls                   openssl: to a log server that speaks TLS
#   shoal-seccomp               libseccomp
#   shoal.node                  the addon: Node-API, libseccomp, netlink
# The programs are static; the addon needs only what glibc 2.31 has (test/native/linking.test.ts).
#
# For another machine: make -C native ARCH=arm64 (or amd64), into build/native-arm64. It takes g++-aarch64-linux-gnu; the libraries of that
# architecture are fetched by sysroot.sh, into build/sysroot-arm64.
TOP     := $(abspath ..)
GNU_amd64 := x86_64-linux-gnu
GNU_arm64 := aarch64-linux-gnu
HOST    := $(patsubst aarch64,arm64,$(patsubst x86_64,amd64,$(shell uname -m)))
ARCH    ?= $(HOST)
GNU     := $(GNU_$(ARCH))
OUT     := $(TOP)/build/native$(if $(filter-out $(HOST),$(ARCH)),-$(ARCH))
OBJ     := $(OUT)/obj
NAPI    := $(TOP)/node_modules
WARN    := -Wall -Wextra -Werror -Wno-missing-field-initializers
OPT     := -O2 -D_GNU_SOURCE $(WARN) $(EXTRA_CFLAGS)
ifeq ($(ARCH),$(HOST))
  CC_GNU  := gcc
  CXX_GNU := g++
  MUSL    := musl-gcc -idirafter /usr/include -idirafter /usr/include/$(GNU)
  LIBZ    := $(shell gcc -print-file-name=libz.a)
else
  SYSROOT := $(TOP)/build/sysroot-$(ARCH)
  READY   := $(SYSROOT)/ready
  FOREIGN := -isystem $(SYSROOT)/usr/include -isystem $(SYSROOT)/usr/include/$(GNU) -L$(SYSROOT)/usr/lib/$(GNU)
  CC_GNU  := $(GNU)-gcc $(FOREIGN)
  CXX_GNU := $(GNU)-g++ $(FOREIGN)
  MUSL    := $(GNU)-gcc -specs $(SYSROOT)/musl-gcc.specs -idirafter $(SYSROOT)/usr/include -idirafter $(SYSROOT)/usr/include/$(GNU) -idirafter /usr/$(GNU)/include
  LIBZ    := $(SYSROOT)/usr/lib/$(GNU)/libz.a
endif
MUSL      += -static -std=gnu11 $(OPT) -iquote runtime
STATIC    := $(CC_GNU) -std=gnu11 $(OPT) -iquote runtime -static -s -ffunction-sections -fdata-sections -Wl,--gc-sections

LIB_C     := $(wildcard runtime/*.c)
CLI_C     := $(wildcard runtime/cli/*.c)
SHIM_C    := $(wildcard shim/*.c)
LAYER_C   := $(wildcard layer/*.c) runtime/overlayfs.c runtime/mountns.c runtime/userns.c runtime/errors.c runtime/kernel.c
ADDON_CC  := $(wildcard addon/*.cc)
HEADERS   := $(wildcard runtime/*.h runtime/cli/*.h shim/*.h layer/*.h relay/*.h resolver/*.h seccomp/*.h)
# JSON, errors and the filter compiler serve the addon and shoal-seccomp too, compiled a second time.
FILTER_C  := seccomp/profile.c runtime/filter.c runtime/filter-profile.c runtime/base.c runtime/errors.c runtime/json.c
SYSTEMD_C := runtime/dbus.c runtime/systemd.c runtime/delegate.c runtime/userns.c
# System call numbers of all architectures, from the libseccomp of the machine that builds.
TABLES    := $(OUT)/gen/syscall-tables.c
SCMP_H    := $(shell pkg-config --variable=includedir libseccomp 2>/dev/null || echo /usr/include)/seccomp-syscalls.h

PRODUCTS  := $(addprefix $(OUT)/,shoal-shim shoal-runtime shoal-init shoal-httpd shoal-lab-enter shoal-relay shoal-resolver shoal-compress shoal-lease shoal-layer shoal-logs shoal-tls shoal-seccomp shoal.node)
TOOLS     := $(addprefix $(OUT)/,kill-at old-kernel detect-changes cgroup-values)
all: $(PRODUCTS) $(if $(SYSROOT),,$(TOOLS))

ifdef SYSROOT
$(READY): sysroot.sh
	sh sysroot.sh $(ARCH) $(SYSROOT)
$(LIBZ): $(READY) ;
endif

$(OBJ)/musl/%.o: %.c $(HEADERS) $(READY)
	@mkdir -p $(dir $@)
	$(MUSL) -c -o $@ $<
$(OBJ)/glibc/%.o: %.c $(HEADERS) $(READY)
	@mkdir -p $(dir $@)
	$(CC_GNU) -std=gnu11 $(OPT) -fPIC -ffunction-sections -c -o $@ $<
VERSION := $(shell sed -n 's/^  "version": "\(.*\)",$$/\1/p' ../package.json)
$(OBJ)/addon/module.o $(OBJ)/musl/runtime/cli/main.o: ../package.json
$(OBJ)/musl/runtime/cli/main.o: MUSL += -DSHOAL_VERSION='"$(VERSION)"'
$(OBJ)/addon/%.o: addon/%.cc $(wildcard addon/*.h) $(READY)
	@mkdir -p $(dir $@)
	$(CXX_GNU) -std=c++20 $(OPT) -fPIC -DSHOAL_VERSION='"$(VERSION)"' -DNAPI_VERSION=9 -DNODE_ADDON_API_DISABLE_DEPRECATED \
	  -I$(NAPI)/node-addon-api -I$(NAPI)/node-api-headers/include -c -o $@ $<

$(OUT)/gen/gen-tables: seccomp/gen-tables.c
	@mkdir -p $(dir $@)
	gcc -std=gnu11 -O1 $(WARN) -o $@ $< -lseccomp
$(TABLES): $(OUT)/gen/gen-tables $(SCMP_H)
	sed -n 's/^#define __SNR_\([a-z0-9_]*\)[[:space:]].*/\1/p' $(SCMP_H) | LC_ALL=C sort -u | $< > $@.new
	mv $@.new $@
$(OBJ)/musl/tables.o: $(TABLES) runtime/syscall-tables.h $(READY)
	@mkdir -p $(dir $@)
	$(MUSL) -c -o $@ $<
$(OBJ)/glibc/tables.o: $(TABLES) runtime/syscall-tables.h $(READY)
	@mkdir -p $(dir $@)
	$(CC_GNU) -std=gnu11 $(OPT) -fPIC -iquote runtime -c -o $@ $<

$(OUT)/shoal-init: $(OBJ)/musl/init/main.o
$(OUT)/shoal-httpd: $(OBJ)/musl/lab/httpd.o
$(OUT)/shoal-lab-enter: $(OBJ)/musl/lab/enter.o
$(OUT)/shoal-relay: $(patsubst %.c,$(OBJ)/musl/%.o,$(wildcard relay/*.c))
$(OUT)/shoal-resolver: $(patsubst %.c,$(OBJ)/musl/%.o,relay/poll.c $(wildcard resolver/*.c))
$(OUT)/shoal-runtime: $(OBJ)/musl/tables.o $(LIB_C:%.c=$(OBJ)/musl/%.o) $(CLI_C:%.c=$(OBJ)/musl/%.o)
$(OUT)/cgroup-values: $(OBJ)/musl/tables.o $(LIB_C:%.c=$(OBJ)/musl/%.o) $(OBJ)/musl/fuzz/cgroup-values.o
# zlib was compiled for glibc; of that, deflate needs no more than memcpy and malloc.
$(OUT)/shoal-shim: $(OBJ)/musl/tables.o $(LIB_C:%.c=$(OBJ)/musl/%.o) $(SHIM_C:%.c=$(OBJ)/musl/%.o) $(LIBZ)
$(OUT)/shoal-compress: $(OBJ)/musl/compress/main.o $(OBJ)/musl/runtime/base.o $(OBJ)/musl/runtime/errors.o $(LIBZ)
$(addprefix $(OUT)/,shoal-init shoal-httpd shoal-lab-enter shoal-relay shoal-resolver shoal-runtime shoal-shim shoal-compress cgroup-values):
	$(MUSL) -s -o $@ $^

# It is started once a layer. Debian's libarchive.so would bring libxml2 and ICU along: 10 ms of relocations that tars never need.
$(OUT)/shoal-layer: $(LAYER_C) $(HEADERS) $(READY)
	@mkdir -p $(OUT)
	$(STATIC) -o $@ $(LAYER_C) -larchive -lcrypto -lz -lbz2 -llzma -lzstd -lnettle
$(OUT)/shoal-lease: $(wildcard lease/*) relay/poll.c relay/relay.h $(READY)
	@mkdir -p $(OUT)
	$(STATIC) -o $@ $(filter %.c,$^) -lnettle
$(OUT)/shoal-logs: $(wildcard logs/*) runtime/base.c runtime/errors.c $(HEADERS) $(READY)
	@mkdir -p $(OUT)
	$(STATIC) -o $@ $(filter %.c,$^) -lpcre2-8 -lzstd -lz
$(OUT)/shoal-tls: tls/main.c tls/libc-stubs.c runtime/base.c runtime/errors.c $(HEADERS) $(READY)
	@mkdir -p $(OUT)
	$(STATIC) -Wl,--wrap=dlopen,--wrap=getaddrinfo,--wrap=gethostbyname -o $@ $(filter %.c,$^) -lssl -lcrypto -lz -lzstd
$(OUT)/shoal-seccomp: seccomp/main.c $(FILTER_C) $(TABLES) $(HEADERS) $(READY)
	@mkdir -p $(OUT)
	$(STATIC) -o $@ $(filter %.c,$^) -lseccomp -lm
$(OUT)/shoal.node: $(OBJ)/glibc/tables.o $(ADDON_CC:addon/%.cc=$(OBJ)/addon/%.o) $(FILTER_C:%.c=$(OBJ)/glibc/%.o) $(SYSTEMD_C:%.c=$(OBJ)/glibc/%.o) \
               $(OBJ)/glibc/older-glibc.o addon/exports
	$(CXX_GNU) -shared -s -static-libstdc++ -Wl,--gc-sections -Wl,--version-script=addon/exports \
	  -o $@ $(filter %.o,$^) -l:libseccomp.a

# Sanitizers want glibc: the same sources, compiled for it.
SAN := gcc -std=gnu11 -O1 -g -D_GNU_SOURCE $(WARN) -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer -Iruntime -DSHOAL_VERSION='"$(VERSION)"'
$(OUT)/fuzz: $(TABLES) fuzz/fuzz.c $(LIB_C) $(HEADERS)
	@mkdir -p $(OUT)
	$(SAN) -o $@ $(filter %.c,$^) -lm
fuzz: $(OUT)/fuzz
# For the tests that kill at each system call, those of older kernels, and that of changes to a volume.
$(OUT)/kill-at $(OUT)/old-kernel $(OUT)/detect-changes: $(OUT)/%: fuzz/%.c
	@mkdir -p $(OUT)
	gcc -std=gnu11 -O1 -D_GNU_SOURCE $(WARN) -o $@ $<
$(OUT)/shoal-shim-san: $(TABLES) $(LIB_C) $(SHIM_C) $(HEADERS)
	@mkdir -p $(OUT)
	$(SAN) -o $@ $(filter %.c,$^) -lm -lz
$(OUT)/shoal-runtime-san: $(TABLES) $(LIB_C) $(CLI_C) $(HEADERS)
	@mkdir -p $(OUT)
	$(SAN) -o $@ $(filter %.c,$^) -lm
sanitized: $(OUT)/shoal-shim-san $(OUT)/shoal-runtime-san
clean:
	rm -rf $(OUT)
.PHONY: all clean fuzz sanitized
