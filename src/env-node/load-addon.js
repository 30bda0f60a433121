/** Loads the native addons. Plain JavaScript in the syntax of Node.js 12, because runtime/platform-check.js imports it. */
import fs from 'node:fs'
import nodeModule from 'node:module'
import os from 'node:os'
import path from 'node:path'

let isPrepared = false
let trim = null

/** Bundlers follow a direct call of `createRequire`, and then fail on the addons. */
export const packageRequire = () => Reflect.apply(nodeModule.createRequire, null, [import.meta.url])

export function loadAddon(name) {
  const load = packageRequire()
  if (!isPrepared && usesMusl()) prepareMusl(load)
  isPrepared = true
  return load(name)
}

export function loadSearchAddon() {
  if (process.platform !== 'linux') return null
  try {
    return packageRequire()(`../../native/search-${process.arch}.node`)
  } catch (error) {
    // A deployment that lacks the file or cannot load it still searches, and its status names the portable kernel.
    if (error.code === 'MODULE_NOT_FOUND' || error.code === 'ERR_DLOPEN_FAILED') return null
    throw error
  }
}

export function tuneAllocator() {
  if (process.platform !== 'linux' || trim !== null || usesMusl()) return
  try {
    trim = packageRequire()(`../../native/allocator-${process.arch}.node`)
  } catch (error) {
    // A deployment that copies only some directories of the package still works, and uses more memory.
    if (error.code !== 'MODULE_NOT_FOUND') throw error
  }
}

export function trimArenas() {
  if (trim !== null) trim()
}

/** A glibc system can have musl installed too. */
function usesMusl() {
  const maps = '/proc/self/maps'
  if (!fs.existsSync('/lib/ld-musl-x86_64.so.1') || !fs.existsSync(maps)) return false
  return /\/ld-musl-x86_64|musl\/libc\.so/.test(fs.readFileSync(maps, 'latin1'))
}

/** Loads the glibc builds of the addons on top of native/musl.c. */
function prepareMusl(load) {
  const shim = { exports: {} }
  const { RTLD_NOW, RTLD_GLOBAL } = os.constants.dlopen
  process.dlopen(shim, load.resolve('../../native/musl-x64.node'), RTLD_NOW | RTLD_GLOBAL)
  // On Alpine, the binding.js of these packages looks only for a musl build, which they do not have.
  for (const name of ['fs-native-extensions', 'rocksdb-native']) {
    const directory = path.dirname(load.resolve(name))
    const addon = path.join(directory, `prebuilds/linux-x64/${name}.node`)
    load(addon)
    load.cache[path.join(directory, 'binding.js')] = load.cache[addon]
  }
  shim.exports()
}
