/*
 * Lets the addons, which are built for glibc on x64, run on musl. It defines the glibc symbols that they use and musl lacks, and
 * exports one JavaScript function, adapt_rocksdb. After an upgrade of an addon, compare its imports (nm -Du) with musl again.
 */
#define _GNU_SOURCE
#include <link.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#define NS_PER_SECOND 1000000000L
#define PAGE_BYTES 4096UL
/* glibc's usual default. That of musl is 128 KiB. */
#define THREAD_STACK_BYTES (8UL << 20)

int fcntl(int descriptor, int command, ...);
int napi_create_function(void *env, const char *name, size_t length, void *(*call)(void *, void *), void *data, void **result);

char __libc_single_threaded = 0;

int fcntl64(int descriptor, int command, void *argument) { return fcntl(descriptor, command, argument); }

void *__memcpy_chk(void *target, const void *source, size_t length, size_t capacity) {
  if (length > capacity) abort();
  return memcpy(target, source, length);
}

void *__memset_chk(void *target, int value, size_t length, size_t capacity) {
  if (length > capacity) abort();
  return memset(target, value, length);
}

int __snprintf_chk(char *target, size_t length, int level, size_t capacity, const char *format, ...) {
  if (length > capacity) abort();
  va_list arguments;
  va_start(arguments, format);
  int result = vsnprintf(target, length, format, arguments);
  va_end(arguments);
  return result;
}

/* The caller is std::condition_variable, whose own clock is CLOCK_REALTIME, and which checks the deadline again after the wait. */
int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *deadline) {
  struct timespec now, end;
  clock_gettime(clock, &now);
  clock_gettime(CLOCK_REALTIME, &end);
  long ns = NS_PER_SECOND + end.tv_nsec + deadline->tv_nsec - now.tv_nsec;
  end.tv_sec += deadline->tv_sec - now.tv_sec + ns / NS_PER_SECOND - 1;
  end.tv_nsec = ns % NS_PER_SECOND;
  return pthread_cond_timedwait(condition, mutex, &end);
}

/* glibc returns the message. musl returns 0, which RocksDB would dereference on every I/O error. */
static char *gnu_strerror_r(int code, char *buffer, size_t length) { return strerror(code); }

/* No library that is loaded later can override a symbol of musl, so this rewrites the entry in the addon's global offset table. */
static int redirect_strerror(struct dl_phdr_info *library, size_t size, void *data) {
  if (strstr(library->dlpi_name, "/linux-x64/rocksdb-native.node") == NULL) return 0;
  uintptr_t base = library->dlpi_addr, dynamic[DT_NUM] = {0};
  for (int at = 0; at < library->dlpi_phnum; at++) {
    if (library->dlpi_phdr[at].p_type != PT_DYNAMIC) continue;
    for (Elf64_Dyn *entry = (void *)(base + library->dlpi_phdr[at].p_vaddr); entry->d_tag != DT_NULL; entry++)
      if (entry->d_tag < DT_NUM) dynamic[entry->d_tag] = entry->d_un.d_val;
  }
  const Elf64_Sym *symbols = (void *)(base + dynamic[DT_SYMTAB]);
  const Elf64_Rela *relocations = (void *)(base + dynamic[DT_JMPREL]);
  const char *names = (void *)(base + dynamic[DT_STRTAB]);
  for (size_t at = 0; at < dynamic[DT_PLTRELSZ] / sizeof *relocations; at++) {
    if (strcmp(names + symbols[ELF64_R_SYM(relocations[at].r_info)].st_name, "strerror_r") != 0) continue;
    uintptr_t slot = base + relocations[at].r_offset;
    if (mprotect((void *)(slot & -PAGE_BYTES), PAGE_BYTES, PROT_READ | PROT_WRITE) != 0) abort();
    *(void **)slot = gnu_strerror_r;
  }
  return 0;
}

/* Call it after the RocksDB addon is loaded and before it is used. Idempotent. */
static void *adapt_rocksdb(void *env, void *call) {
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  pthread_attr_setstacksize(&attributes, THREAD_STACK_BYTES);
  pthread_setattr_default_np(&attributes);
  dl_iterate_phdr(redirect_strerror, NULL);
  return NULL;
}

void *napi_register_module_v1(void *env, void *exports) {
  napi_create_function(env, NULL, 0, adapt_rocksdb, NULL, &exports);
  return exports;
}
