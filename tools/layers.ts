/**
 * Checks imports against the layer rules in `.dependency-cruiser.mjs`.
 *
 * A run that cannot parse TypeScript would see no modules and report no violations. So the check also requires that
 * every source file was visited, and that one known import was resolved.
 */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import path from 'node:path'
import type { Statement, VariableDeclarator } from '@swc/core'
import { Visitor } from '@swc/core/Visitor.js'
import { cruise, type IConfiguration, type ICruiseOptions, type ICruiseResult } from 'dependency-cruiser'
import { PROJECT_ROOT } from './source-files.ts'

export type LayerReport = {
  readonly modules: number
  readonly dependencies: number
  /** `rule: from → to`, sorted. */
  readonly violations: readonly string[]
}

const RULES: string = '../.dependency-cruiser.mjs'
const FOLDERS = ['src', 'sim', 'test', 'bench', 'tools']

// swc parses `using` declarations, but its visitor, which dependency-cruiser extends, throws on them.
// oxlint-disable-next-line typescript/unbound-method -- called with its receiver below
const { visitStatement } = Visitor.prototype
Visitor.prototype.visitStatement = function (statement: Statement): Statement {
  const node = statement as { readonly type: string; readonly decls?: VariableDeclarator[] }
  if (node.type !== 'UsingDeclaration') return visitStatement.call(this, statement)
  this.visitVariableDeclarators(node.decls ?? [])
  return statement
}

export async function checkLayers(root: string = PROJECT_ROOT): Promise<LayerReport> {
  const { default: config } = (await import(RULES)) as { default: IConfiguration }
  const present = new Set(readdirSync(root))
  const folders = FOLDERS.filter((folder) => present.has(folder))
  const options = {
    ...config.options,
    ruleSet: { forbidden: config.forbidden },
    validate: true,
    baseDir: root,
  } as ICruiseOptions
  const { output } = await cruise(folders, options)
  assert(typeof output === 'object', 'dependency-cruiser returned text instead of a result')
  assertAllSeen(output, root, folders)
  return {
    modules: output.summary.totalCruised,
    dependencies: output.summary.totalDependenciesCruised ?? 0,
    violations: output.summary.violations
      .map(({ rule, from, to, cycle }) => {
        const via = cycle === undefined ? to : cycle.map(({ name }) => name).join(' → ')
        return `${rule.name}: ${from}${via === from ? '' : ` → ${via}`}`
      })
      .sort(),
  }
}

function assertAllSeen({ modules }: ICruiseResult, root: string, folders: readonly string[]): void {
  const seen = new Set(modules.map(({ source }) => source))
  const missed = folders.flatMap((folder) => listSources(root, folder)).filter((each) => !seen.has(each))
  assert(seen.size > 0, 'the layer check found no modules')
  assert.deepEqual(missed, [], 'the layer check missed source files')
  const followed = modules.some(({ dependencies }) =>
    dependencies.some(({ resolved }) => resolved.endsWith('.ts')),
  )
  assert(followed || seen.size === 1, 'the layer check followed no TypeScript imports')
}

function listSources(root: string, folder: string): string[] {
  return readdirSync(path.join(root, folder), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name.endsWith('.ts'))
    .map((entry) => path.relative(root, path.join(entry.parentPath, entry.name)))
    .filter((file) => !file.split(path.sep).includes('node_modules'))
}

if (import.meta.main) {
  const report = await checkLayers()
  for (const violation of report.violations) console.error(violation)
  console.log(
    `${report.modules} modules, ${report.dependencies} imports, ${report.violations.length} violations`,
  )
  if (report.violations.length > 0) process.exitCode = 1
}
