/**
 * Checks the style rules that no linter covers: file and function sizes, dead files, banned words, header comments,
 * constructs that the pure layers forbid, and broken links.
 *
 * Each rule is a function from files to findings, so that `tidy.test.ts` can test it with a planted violation.
 */
import path from 'node:path'
import { readSourceFiles, type SourceFile } from './source-files.ts'
import { findFunctions } from './tidy-functions.ts'
import { findBrokenLinks } from './tidy-links.ts'

export type Finding = { readonly path: string; readonly line: number; readonly message: string }
type Rule = (files: readonly SourceFile[]) => readonly Finding[]

const FILE_LINES_MAX = 600
/** Each of these files is one cohesive state machine, which a split would only scatter. */
const STATE_MACHINES =
  /^src\/(redis\/redis-connection|replica\/group\/group|server\/tables\/feeds\/shard-feed|server\/routing\/group-router|storage\/log\/segmented-log)[.]ts$/
const STATE_MACHINE_LINES_MAX = 900
const FUNCTION_LINES_MAX = 70
/** auth/access.ts and base/memory-lease.ts only declare asynchronous interfaces that the server implements. */
const PURE_LAYERS = /^src\/(base(?!\/memory-lease[.]ts)|raft|state(?!\/auth\/access[.]ts))\//
const EDGE_LAYERS = /^src\/(env-node|runtime|client|cli|cli-support|transfer|drills|adapters)\//
/** Files that nothing imports: entry points and type declarations. */
const ENTRY = /-worker[.]ts$|[.]d[.]ts$|^src\/dashboard\/(data-)?main[.]ts$|^src\/library\/next-config[.]ts$/

export const RULES: Readonly<Record<string, Rule>> = {
  fileLength: perFile(/[.](ts|mjs)$/, ({ path, text }) => {
    const lines = countLines(text)
    const limit = STATE_MACHINES.test(path) ? STATE_MACHINE_LINES_MAX : FILE_LINES_MAX
    return lines > limit
      ? [
          {
            line: limit,
            message: `${lines} lines; the limit is ${limit}: split the file by responsibility`,
          },
        ]
      : []
  }),

  functionLength: perFile(/^(?!.*[.]d[.]ts$).*[.]ts$/, ({ text }) =>
    findFunctions(text)
      .filter(({ lines, isSuite }) => lines > FUNCTION_LINES_MAX && !isSuite)
      .map(({ name, line, lines }) => ({
        line,
        message: `function ${name} has ${lines} lines; the limit is ${FUNCTION_LINES_MAX}`,
      })),
  ),

  // Test files need no header comment. Imports may precede it.
  openingComment: perFile(/^(?!.*[.]test[.]ts$).*[.](ts|mjs)$/, ({ text }) =>
    /^(#!.*\n)?(import [^;]*?from '[^']*'\n|import '[^']*'\n|\s)*\/[*/]/.test(text)
      ? []
      : [{ line: 1, message: 'start the file with a comment on its purpose and failure modes' }],
  ),

  noAsync: perFile(PURE_LAYERS, (file) =>
    isTest(file.path)
      ? []
      : findLines(
          withoutComments(file.text),
          /\b(async|await)\b(?!['-])|\bPromise[.<(]|\.then\(/,
          'pure layers are synchronous',
        ),
  ),

  onlyHashing: perFile(/^src\//, (file) =>
    isTest(file.path) || EDGE_LAYERS.test(file.path)
      ? []
      : findLines(
          file.text,
          /^import (?!\{( ?(createHash|createHmac|createCipheriv|createDecipheriv|hash|timingSafeEqual),?)+ \}).*['"]node:crypto['"]/,
          'pure layers may use node:crypto only for hashing, comparison and ciphers with a given nonce',
        ),
  ),

  words: perFile(/./, (file) =>
    /^tools\/tidy([.]test)?[.]ts$/.test(file.path)
      ? []
      : BANNED.flatMap(([pattern, message, where]) =>
          where.test(file.path) ? findLines(file.text, pattern, message) : [],
        ),
  ),

  deadFiles: findDeadFiles,
  links: findBrokenLinks,
}

const CODE = /[.](ts|mjs|js)$/
const ANY = /^(?!package-lock[.]json$)/
const BANNED: readonly (readonly [RegExp, string, RegExp])[] = [
  [/\bFIXME\b|\bXXX\b|\bHACK\b/, 'fix it, or state the remaining work and its owner: TODO(name)', ANY],
  [/\bTODO\b(?!\([a-z][a-z-]*\): )/, 'say who: TODO(name): what', ANY],
  [
    /@ts-(ignore|nocheck)|@ts-expect-error(?! \S)/,
    'declare the type instead, or use @ts-expect-error with the reason',
    CODE,
  ],
  [/(ox|es)lint-disable(?!.* -- \S)/, 'say why: … -- reason', CODE],
  [/\b(describe|it|test)[.](only|skip|todo)\(/, 'do not skip tests', CODE],
  [/^\s*debugger\b/, 'left over', CODE],
  [/\berror: String\(/, 'log the error itself: as text it has no code and is not counted', /^src\/.*[.]ts$/],
  [/^(<<<<<<<|=======|>>>>>>>)( |$)/, 'unresolved merge conflict', ANY],
  [/(^|[\s'"`(=])\/(work|home|root|Users)\//, 'host-specific path', ANY],
  [/registry[.]npmjs[.]org|"resolved":/, 'a registry host', /./],
]

export function tidy(files: readonly SourceFile[]): readonly string[] {
  return Object.entries(RULES).flatMap(([rule, find]) =>
    find(files).map(({ path: where, line, message }) => `${where}:${line}: ${message} [${rule}]`),
  )
}

/** A file of src that nothing but its own test imports. */
function findDeadFiles(files: readonly SourceFile[]): readonly Finding[] {
  const imported = new Set<string>()
  for (const file of files) {
    if (!CODE.test(file.path)) continue
    const own = file.path.replace(/[.]test[.]ts$/, '.ts')
    for (const [, specifier = ''] of file.text.matchAll(/['"](\.{1,2}\/[^'"\n]+[.]ts)['"]/g)) {
      const target = path.posix.join(path.posix.dirname(file.path), specifier)
      if (target !== own) imported.add(target)
    }
  }
  const sources = files
    .map((file) => file.path)
    .filter((each) => /^src\/.*[.]ts$/.test(each) && !isTest(each))
  const dead = sources.filter((each) => !ENTRY.test(each) && !imported.has(each))
  return dead.map((each) => ({
    path: each,
    line: 1,
    message: 'no file imports this module: remove it or use it',
  }))
}

function perFile(where: RegExp, check: (file: SourceFile) => readonly Omit<Finding, 'path'>[]): Rule {
  return (files) =>
    files
      .filter((file) => where.test(file.path))
      .flatMap((file) => check(file).map((found) => ({ path: file.path, ...found })))
}

function findLines(text: string, pattern: RegExp, message: string): readonly Omit<Finding, 'path'>[] {
  return text.split('\n').flatMap((line, index) => (pattern.test(line) ? [{ line: index + 1, message }] : []))
}

function countLines(text: string): number {
  return text.split('\n').length - (text.endsWith('\n') ? 1 : 0)
}

/** Replaces comments with spaces, which preserves line numbers. Assumes that no string looks like a comment. */
function withoutComments(text: string): string {
  return text.replace(/\/\*[\s\S]*?\*\/|(?<![:'"`])\/\/.*$/gm, (comment) => comment.replace(/[^\n]/g, ' '))
}

function isTest(file: string): boolean {
  return file.endsWith('.test.ts')
}

if (import.meta.main) {
  const files = readSourceFiles()
  const findings = tidy(files)
  for (const finding of findings) console.error(finding)
  console.log(`${files.length} files, ${findings.length} findings`)
  if (findings.length > 0) process.exitCode = 1
}
