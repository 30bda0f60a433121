import { readdirSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'

/**
 * Expands a leading `~`, which no shell does in a file or after `--flag=`. A path that already holds data under a
 * directory literally named `~` is returned unchanged: expanding it would start the node empty.
 */
export function expandHome(path: string, environment: Readonly<Record<string, string | undefined>>): string {
  if (!/^~(\/|$)/.test(path) || holdsData(path)) return path
  return join(environment['HOME'] || homedir(), path.slice(1))
}

function holdsData(path: string): boolean {
  try {
    return readdirSync(path).length > 0
  } catch (error) {
    // A file, or a directory that this user cannot list, counts as data.
    return (error as NodeJS.ErrnoException).code !== 'ENOENT'
  }
}
