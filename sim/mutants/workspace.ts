/**
 * A temporary copy of the sources in which one job runs its trials, one at a time. The path stays the
 * same, so Node's compile cache serves every file that the current mutant does not edit.
 */
import { spawn } from 'node:child_process'
import { cp, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { type Mutant, plant } from './mutant.ts'

const ROOT = path.join(import.meta.dirname, '..', '..')
const COPIED = ['src', 'sim', 'tools', 'test', 'examples', 'package.json'] as const

export async function withWorkspace<Result>(use: (folder: string) => Promise<Result>): Promise<Result> {
  const folder = await mkdtemp(path.join(tmpdir(), 'holdfast-mutant-'))
  try {
    // Some test folders install hundreds of MiB of their own packages, which no trial needs.
    const options = { recursive: true, filter: (file: string) => path.basename(file) !== 'node_modules' }
    for (const name of COPIED) await cp(path.join(ROOT, name), path.join(folder, name), options)
    await symlink(path.join(ROOT, 'node_modules'), path.join(folder, 'node_modules'))
    return await use(folder)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Applies the mutant's edits while `use` runs, then restores the files. */
export async function withMutant<Result>(
  folder: string,
  mutant: Mutant,
  use: () => Promise<Result>,
): Promise<Result> {
  const originals = new Map<string, Buffer>()
  for (const { file } of mutant.edits) originals.set(file, await readFile(path.join(folder, file)))
  try {
    await plant(mutant, folder)
    return await use()
  } finally {
    for (const [file, bytes] of originals) await writeFile(path.join(folder, file), bytes)
  }
}

/** Returns the process's stderr and stdout, or null after a timeout. */
export async function runNode(
  folder: string,
  args: readonly string[],
  timeoutMs: number,
): Promise<string | null> {
  const child = spawn(process.execPath, args, {
    cwd: folder,
    // The child inherits no environment variables, because NODE_TEST_CONTEXT would override the reporter of a directed test.
    env: {
      NODE_COMPILE_CACHE: path.join(folder, 'compile-cache'),
    },
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: timeoutMs,
    killSignal: 'SIGKILL',
  })
  const closed = new Promise<string | null>((resolve) =>
    child.once('close', (_code, signal) => resolve(signal)),
  )
  const [output, errors, signal] = await Promise.all([text(child.stdout), text(child.stderr), closed])
  return signal === null ? `${errors}\n${output}` : null
}
