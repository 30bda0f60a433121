/*
 * An empty addon whose SONAME is libatomic.so.1. The RocksDB addon lists that library as a dependency but uses none of its
 * symbols, and slim container images omit it. The dynamic linker accepts a loaded library of the same name instead.
 */
void *napi_register_module_v1(void *env, void *exports) {
  (void)env;
  return exports;
}
