import { readdirSync } from 'node:fs'
import { homedir } from 'node:os'
import { join, sep } from 'node:path'

/**
 * Expands a leading `~`, because the shell does not expand it in a file or after `--flag=`. A path that already holds data
 * under a directory literally named `~` is returned unchanged, because the node would otherwise start with an empty data
 * directory.
 */
export function expandHome(path: string, environment: Readonly<Record<string, string | undefined>>): string {
  if (!/^~(\/|$)/.test(path.replace(sep, '/')) || holdsData(path)) return path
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
