/** Reads the objects of the newest backup, and of the archive after it, whose last reading is too old. It needs no encryption key. */
import type { Clock } from '../../../env/clock.ts'
import { Archive, type Bounds } from '../format/archive.ts'
import { manifestObject } from '../format/backup-objects.ts'
import { referencedRuns } from '../format/manifest.ts'
import {
  type Damage,
  damageOf,
  type Findings,
  isRunDamaged,
  latestReadMs,
  type ProofRecord,
  type Reading,
  readMsOf,
  runSubject,
} from '../format/proof-record.ts'
import { checkChunks, type RunSource, readList } from '../objects/run-reader.ts'
import type { Run } from '../objects/run-records.ts'
import { type Assessment, tailReadMs } from './assess-backup-history.ts'

/** The chunks between two checks of the time. */
const STEP_CHUNKS = 32

export type ReadingPlan = {
  readonly clock: Clock
  /** Objects that were last read before this time are due. */
  readonly dueBeforeMs: number
  /** The call returns after about this long, with a partial reading that the next call continues. */
  readonly sliceMs: number
  readonly yieldLoop: () => Promise<void>
}

/** A run, or the archive after a backup. `read` skips the first objects, and yields how many it has checked, including those. */
type Subject = {
  readonly name: string
  readonly readMs: number
  readonly read: (skipped: number) => AsyncGenerator<number>
}

/** Returns null if nothing is due. It stops at the first damage, because a new backup will then replace the other objects too. */
export async function readDueObjects(
  source: RunSource,
  { newest, tail }: Pick<Assessment, 'newest' | 'tail'>,
  record: ProofRecord,
  { clock, dueBeforeMs, sliceMs, yieldLoop }: ReadingPlan,
): Promise<Findings | null> {
  const nowMs = clock.wallMs()
  const endMs = clock.monotonicMs() + sliceMs
  const subjects: Subject[] = referencedRuns(newest)
    .filter((run) => !isRunDamaged(record, run))
    .map((run) => ({
      name: runSubject(run),
      readMs: readMsOf(run, newest, record, nowMs),
      read: (skipped) => readChunks(source, run, skipped, yieldLoop),
    }))
  if (tail !== null)
    subjects.push({
      name: manifestObject(newest.name),
      readMs: tailReadMs(newest, record, nowMs),
      read: (skipped) => readArchive(new Archive(source, newest.clusterId), tail, skipped, yieldLoop),
    })
  const due = subjects.filter(({ readMs }) => readMs < dueBeforeMs)
  if (due.length === 0) return null
  const readings: Record<string, Reading> = {}
  const damage: Damage[] = []
  for (const { name, readMs, read } of due.sort((left, right) => left.readMs - right.readMs)) {
    const { partial } = record.readings[name] ?? {}
    const isResumed = partial !== undefined && latestReadMs(nowMs, partial.startMs) > readMs
    const startMs = isResumed ? partial.startMs : clock.wallMs()
    try {
      for await (const objects of read(isResumed ? partial.objects : 0))
        if (clock.monotonicMs() >= endMs)
          return { readings: { ...readings, [name]: { readMs, partial: { startMs, objects } } } }
      readings[name] = { readMs: startMs }
    } catch (error) {
      damage.push(damageOf(error, name, clock.wallMs()))
      break
    }
  }
  return { readings, damage }
}

async function* readChunks(
  source: RunSource,
  run: Run,
  skipped: number,
  yieldLoop: () => Promise<void>,
): AsyncGenerator<number> {
  const chunks = await readList(source, run)
  for (let at = skipped; at < chunks.length; at += STEP_CHUNKS) {
    await checkChunks(source, run, chunks.slice(at, at + STEP_CHUNKS), yieldLoop)
    yield Math.min(chunks.length, at + STEP_CHUNKS)
  }
}

async function* readArchive(
  archive: Archive,
  { first, last }: Bounds,
  skipped: number,
  yieldLoop: () => Promise<void>,
): AsyncGenerator<number> {
  for await (const { header } of archive.read({ first: first + skipped, last })) {
    await yieldLoop()
    yield header.sequence - first + 1
  }
}
