/**
 * Copies all records out of an engine that has corruption somewhere. Every block read is verified, so the copy is
 * either complete and correct, or it fails.
 */
import type { Engine } from '../../env/engine.ts'
import { APPLIED_KEY, EVERYTHING, putOrDelete } from '../state/engine-records.ts'

const COPY_PAGE = { limit: 256, bytesMax: 1024 * 1024 }

/** Copies the contents of `from` at the time of the call. They are durable in `to` on return. */
export async function copyEngine(from: Engine, to: Engine): Promise<void> {
  const frozen = await from.snapshot()
  try {
    for (let next = EVERYTHING.from; ;) {
      const page = await frozen.range({ from: next, to: EVERYTHING.to, ...COPY_PAGE })
      await to.write(page.flatMap(({ key, value }) => (key === APPLIED_KEY ? [] : [putOrDelete(key, value)])))
      const last = page.at(-1)
      if (last === undefined) break
      next = `${last.key}\x00`
    }
    // The applied record comes last, so that an interrupted copy is never mistaken for a complete state.
    const [applied = null] = await frozen.getMany([APPLIED_KEY])
    await to.write([putOrDelete(APPLIED_KEY, applied)])
  } finally {
    await frozen.close()
  }
  await to.persist()
}
