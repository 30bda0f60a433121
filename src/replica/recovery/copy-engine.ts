/**
 * Copies all records out of an engine that has corruption somewhere. Every block read is verified, so the copy is
 * either complete and correct, or it fails.
 */
import type { Engine } from '../../env/engine.ts'
import { EVERYTHING } from '../state/engine-records.ts'

const PAGE_RECORDS = 256

/** Copies the contents of `from` at the time of the call. They are durable in `to` on return. */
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
