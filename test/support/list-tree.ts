import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** Describes every entry under a directory, so that two results differ if anything was written in between. */
export function listTree(directory: string): readonly string[] {
  return ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })].sort().map((name) => {
    const { ino, size, mtimeMs } = statSync(join(directory, name))
    return `${name} ${ino} ${size} ${mtimeMs}`
  })
}
