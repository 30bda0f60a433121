/**
 * Copies index files into a node's directory.
 *
 * Failure model: a file that cannot be copied is logged and left out, so it fails no load or restore. Only the caller's
 * callback can end the work with an error.
 */
import type { Logger } from '../../../env/logger.ts'
import { transferEach } from '../../../env/pipelining.ts'
import type { IndexDirectory } from './index-directory.ts'
import { type IndexOffer, totalBytes } from './index-offer.ts'

/** After this many failures in a row, the cause is likely the source or the target, and each further file would wait for a timeout. */
export const FAILURES_MAX = 3
/** Returns whether all files arrived. `onProgress` takes a share from 0 to 1. To cancel, it throws at that call and at all later ones. */
export async function installIndexes(
  directory: IndexDirectory,
  offers: readonly IndexOffer[],
  logger: Logger,
  onProgress: (share: number) => void,
): Promise<boolean> {
  const total = Math.max(1, totalBytes(offers))
  let [copiedBytes, installed, failures] = [0, 0, 0]
  const onBlock = (bytes: number): void => {
    copiedBytes += bytes
    onProgress(Math.min(1, copiedBytes / total))
  }
  const install = async (offer: IndexOffer): Promise<void> => {
    if (failures >= FAILURES_MAX) return
    try {
      await directory.install(offer, onBlock)
      installed += 1
      failures = 0
    } catch (error) {
      onBlock(0)
      logFailure(logger, offer, error)
      failures += 1
    }
  }
  const window = offers[0]?.window
  if (window === undefined) for (const offer of offers) await install(offer)
  else await transferEach(window, offers, sizeOf, install)
  return installed === offers.length
}

export function sizeOf({ sizeBytes }: { readonly sizeBytes: number }): number {
  return sizeBytes
}

/** Logging the error itself could raise the corruption alert, although no data is at risk. */
export function logFailure(logger: Logger, { name }: { readonly name: string }, error: unknown): null {
  logger.warning('an index file could not be copied; a replica without it builds the index', {
    file: name,
    reason: String(error),
  })
  return null
}
