/** The fuzz targets, loaded on demand. */
import type { Format } from './fuzzer.ts'

export const TARGETS: ReadonlyMap<string, () => Promise<readonly Format[]>> = new Map([
  ['resp', async () => (await import('./resp-target.ts')).RESP_FORMATS],
  ['call', async () => (await import('./call-target.ts')).CALL_FORMATS],
  ['filter', async () => (await import('./filter-target.ts')).FILTER_FORMATS],
  ['dump', async () => (await import('./dump-target.ts')).DUMP_FORMATS],
  ['peer', async () => (await import('./peer-target.ts')).PEER_FORMATS],
  ['manifest', async () => (await import('./manifest-target.ts')).MANIFEST_FORMATS],
  ['index', async () => (await import('./index-target.ts')).INDEX_FORMATS],
])
