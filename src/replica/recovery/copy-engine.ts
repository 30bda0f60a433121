/**
 * Copies all records of an engine that has damage somewhere. Every block that is read is checked, so what arrives is what
 * was written, and the copy has all of it or there is none.
 */
import type { Engine } from '../../env/engine.ts'
import { EVERYTHING } from '../state/engine-records.ts'

const PAGE_RECORDS = 256

/** What `from` holds at the call, durable in `to` on return. */
export async function copyEngine(from: Engine, to: Engine): Promise<void> {
  const frozen = await from.snapshot()
  try {
    for (let next = EVERYTHING.from; ; ) {
      const page = await frozen.range({ from: next, to: EVERYTHING.to, limit: PAGE_RECORDS })
      await to.write(page.map((record) => ({ kind: 'put', ...record })))
      const last = page.at(-1)
      if (last === undefined || page.length < PAGE_RECORDS) break
      next = `${last.key}\x00`
    }
  } finally {
    await frozen.close()
  }
  await to.persist()
}
