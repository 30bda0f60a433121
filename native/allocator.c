/*
 * Fixes two thresholds of glibc's malloc. By default, each large block that is freed raises them, up to 32 and 64 MiB. Memtables and
 * batches then come from the arenas of the thread pool, and each arena keeps its peak size. Thresholds from the environment stay.
 *
 * Exports a function that returns the free pages within the arenas to the system.
 */
enum { M_TRIM_THRESHOLD = -1, M_MMAP_THRESHOLD = -3 };

char *getenv(const char *name);
int mallopt(int parameter, int value);
int malloc_trim(unsigned long pad);
int napi_create_function(void *env, const char *name, unsigned long length, void *(*call)(void *, void *), void *data, void **result);

static void *trim(void *env, void *info) {
  (void)env;
  (void)info;
  malloc_trim(0);
  return 0;
}

void *napi_register_module_v1(void *env, void *exports) {
  if (!getenv("MALLOC_MMAP_THRESHOLD_") && !getenv("MALLOC_TRIM_THRESHOLD_") && !getenv("GLIBC_TUNABLES")) {
    mallopt(M_MMAP_THRESHOLD, 256 * 1024);
    mallopt(M_TRIM_THRESHOLD, 4 * 1024 * 1024);
  }
  napi_create_function(env, 0, 0, trim, 0, &exports);
  return exports;
}
