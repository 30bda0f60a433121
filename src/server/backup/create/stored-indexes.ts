/**
 * Uploads index files to an object store, and offers those that a manifest lists.
 *
 * Failure model: a file that cannot be uploaded is logged and left out, so it fails no backup or snapshot. Only the caller's
 * callback can end the work with an error.
 */

import type { Logger } from '../../../env/logger.ts'
import { transferEach, windowsOf } from '../../../env/pipelining.ts'
import { FAILURES_MAX, logFailure, sizeOf } from '../../tables/index-copies/copy-indexes.ts'
import {
  copyableOf,
  type IndexOffer,
  type IndexReader,
  isRecent,
  positionOf,
} from '../../tables/index-copies/index-offer.ts'
import { removeRun } from '../format/backup-objects.ts'
import { indexFilesOf } from '../format/manifest.ts'
import { checkStored } from '../format/verify-backup.ts'
import { type RunSource, verifyRuns } from '../objects/run-reader.ts'
import { readBlocks, type StoredFile, writeBlocks } from '../objects/stored-file.ts'
import type { FileUpload } from './create-backup.ts'

/** An upload opens this many files at once, so that a delete just after a snapshot does not remove them before their turn. */
const OPEN_FILES_MAX = 16

/** The index files of a backup or snapshot whose names start with `prefix`. */
export function storedOffers(
  source: RunSource,
  manifest: Parameters<typeof indexFilesOf>[0],
  prefix = '',
): IndexOffer[] {
  const files = indexFilesOf(manifest).filter(({ name }) => name.startsWith(prefix))
  return copyableOf(files).map(({ name, sizeBytes, run }) => ({
    name,
    sizeBytes,
    window: windowsOf(source.store).downloads,
    open: async () => ({ name, sizeBytes, blocks: () => readBlocks(source, run), close: async () => {} }),
  }))
}

/** Returns the files for the manifest. A changed file uploads whole, so its predecessor stands in for it while it is recent. */
export async function uploadIndexes(
  upload: FileUpload,
  offers: readonly IndexOffer[],
  logger: Logger,
): Promise<StoredFile[]> {
  const previous = new Map(upload.previous.map((file) => [positionOf(file.name), file]))
  const { uploads, downloads } = windowsOf(upload.store)
  const stored = new Map<IndexOffer, StoredFile>()
  const checkedBytes = (offer: IndexOffer): number => (upload.verifies === 'all' ? offer.sizeBytes : 0)
  await transferEach(downloads, offers, checkedBytes, async (offer) => {
    const kept = previous.get(positionOf(offer.name))
    if (kept !== undefined && isRecent(kept, offer) && (await isStillStored(upload, kept, logger)))
      stored.set(offer, kept)
  })
  const changed = offers.filter((offer) => !stored.has(offer))
  let failures = 0
  while (changed.length > 0 && failures < FAILURES_MAX) {
    const opening = changed.splice(0, OPEN_FILES_MAX).map((offer) =>
      offer.open().then(
        (reader) => ({ offer, reader, sizeBytes: reader.sizeBytes }),
        (error: unknown) => logFailure(logger, offer, error),
      ),
    )
    const opened = (await Promise.all(opening)).filter((file) => file !== null)
    try {
      await transferEach(uploads, opened, sizeOf, async ({ offer, reader }) => {
        if (failures >= FAILURES_MAX) return
        const file = await uploadFile(upload, reader, logger)
        failures = file === null ? failures + 1 : 0
        if (file !== null) stored.set(offer, file)
      })
    } finally {
      await Promise.allSettled(opened.map(({ reader }) => reader.close()))
    }
  }
  return offers.flatMap((offer) => stored.get(offer) ?? [])
}

async function uploadFile(
  upload: FileUpload,
  reader: IndexReader,
  logger: Logger,
): Promise<StoredFile | null> {
  const id = upload.nextRunId()
  try {
    const run = await writeBlocks({ ...upload, id, isResumed: false }, reader.blocks())
    if (run === null) return null
    if (upload.verifies !== 'none') await verifyRuns(upload, [run], upload.beforeChunk)
    return { name: reader.name, sizeBytes: reader.sizeBytes, run }
  } catch (error) {
    // The chunks may have filled the store, and garbage collection runs only after the manifest is written.
    await removeRun(upload.store, id, new Set()).catch((cause: unknown) =>
      logger.info('a partly stored index file could not be removed', {
        file: reader.name,
        reason: String(cause),
      }),
    )
    await upload.beforeChunk()
    return logFailure(logger, reader, error)
  }
}

/** The garbage collection of an earlier release, in another cluster or in the CLI, removes the runs of index files. */
async function isStillStored(
  upload: FileUpload,
  { name, run }: StoredFile,
  logger: Logger,
): Promise<boolean> {
  await upload.beforeChunk()
  try {
    await (upload.verifies === 'all'
      ? verifyRuns(upload, [run], upload.beforeChunk)
      : checkStored(upload, run))
    return true
  } catch (error) {
    logger.info('a stored index file is unreadable; uploading it again', {
      file: name,
      reason: String(error),
    })
    return false
  }
}
