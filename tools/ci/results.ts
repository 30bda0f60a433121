/**
 * Records the result of each part in the ignored directory `.ci/results`, with a digest of the files that its suite reads.
 *
 * Those files are taken from the Git tree of the working directory: the tracked files as they are on disk, and the untracked ones
 * that Git does not ignore. A result therefore does not depend on whether an edit is committed.
 */
import { execFileSync } from 'node:child_process'
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Inputs } from './inputs.ts'

export type Tree = {
  readonly id: string
  /** The commit that was checked out. */
  readonly commit: string
  /** Whether the tree differs from the commit's. */
  readonly isDirty: boolean
}

export type Result = {
  readonly tree: Tree
  /** The digest of the suite's inputs. The result is valid on every tree that gives the same digest. */
  readonly inputs: string
  readonly suite: string
  readonly command: string
  readonly state: 'passed' | 'skipped' | 'failed'
  /** Why it failed, or what it skipped. */
  readonly notes: readonly string[]
  readonly seconds: number
  readonly endedAt: string
}

export const RESULTS_DIRECTORY = '.ci/results'
const RESULTS_FILE = `${RESULTS_DIRECTORY}/results.jsonl`
const LISTING_BYTES_MAX = 64 * 1024 * 1024

/** Uses a temporary index, so the checkout's own stays as it is. */
export function readTree(root: string): Tree {
  const scratch = mkdtempSync(join(tmpdir(), 'holdfast-tree-'))
  const env = { ...process.env, GIT_INDEX_FILE: join(scratch, 'index') }
  const git = (...words: string[]): string =>
    execFileSync('git', words, { cwd: root, env, encoding: 'utf8' }).trim()
  try {
    const commit = git('rev-parse', 'HEAD')
    git('read-tree', commit)
    git('add', '--all')
    const id = git('write-tree')
    return { id, commit, isDirty: id !== git('rev-parse', `${commit}^{tree}`) }
  } finally {
    rmSync(scratch, { recursive: true })
  }
}

/** `tree` must be the current one. */
export function readInputs(root: string, tree: Tree): Inputs {
  const listing = execFileSync('git', ['ls-tree', '-r', '-z', tree.id], {
    cwd: root,
    encoding: 'utf8',
    maxBuffer: LISTING_BYTES_MAX,
  })
  // An entry has the file's mode, type and object ID, then a tab and the path.
  const entries = [...listing.matchAll(/([^\t]+)\t([^\0]+)\0/g)]
  return new Inputs(root, new Map(entries.map(([, content = '', file = '']) => [file, content])))
}

export function describeTree({ id, commit, isDirty }: Tree): string {
  return `tree ${id.slice(0, 8)} (commit ${commit.slice(0, 8)}${isDirty ? ' with uncommitted changes' : ''})`
}

/** The results of all trees, oldest first. Ignores a line that a crash or a full disk has truncated. */
export function readResults(root: string): Result[] {
  const file = join(root, RESULTS_FILE)
  if (!existsSync(file)) return []
  return readFileSync(file, 'utf8')
    .split('\n')
    .filter((line) => /"endedAt":"[^"]+"}$/.test(line))
    .map((line) => JSON.parse(line) as Result)
}

/** The leading newline ends a truncated line. `endedAt` comes last, and so marks a complete one. */
export function appendResult(root: string, { endedAt, ...result }: Result): void {
  mkdirSync(join(root, RESULTS_DIRECTORY), { recursive: true })
  appendFileSync(join(root, RESULTS_FILE), `\n${JSON.stringify({ ...result, endedAt })}`)
}
