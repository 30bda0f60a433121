/** Resolves symlinks once, so that a deployment can replace a link such as `current` while a node runs. */
import { realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'

/** The directory, like its parents, may not exist yet. An unusable path is reported later, by the node. */
export function realPathOf(path: string): string {
  try {
    return realpathSync.native(path)
  } catch {
    return path === dirname(path) ? path : join(realPathOf(dirname(path)), basename(path))
  }
}
