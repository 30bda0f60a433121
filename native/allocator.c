/*
 * Fixes two thresholds of glibc's malloc. By default, each large block that is freed raises them, up to 32 and 64 MiB. Memtables and
 * batches then come from the arenas of the thread pool, and each arena keeps its peak size.
 */
enum { M_TRIM_THRESHOLD = -1, M_MMAP_THRESHOLD = -3 };

int mallopt(int parameter, int value);

void *napi_register_module_v1(void *env, void *exports) {
  (void)env;
  mallopt(M_MMAP_THRESHOLD, 256 * 1024);
  mallopt(M_TRIM_THRESHOLD, 4 * 1024 * 1024);
  return exports;
}
