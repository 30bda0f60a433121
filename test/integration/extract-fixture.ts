/** Unpacks a part of a fixture of test/compatibility/fixtures into a temporary directory. */

import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { temporaryDirectory } from './holdfast-process.ts'

export async function extract(t: TestContext, fixture: string, name: string): Promise<string> {
  const directory = await temporaryDirectory(t)
  const archive = join(import.meta.dirname, '../compatibility/fixtures', fixture, `${name}.tar.gz`)
  execFileSync('tar', ['-xzf', archive, '-C', directory])
  return join(directory, name)
}

export function containsTail(directory: string, marker: string): boolean {
  return readdirSync(directory, { recursive: true, withFileTypes: true }).some(
    (entry) => entry.isFile() && readFileSync(join(entry.parentPath, entry.name)).includes(marker),
  )
}
