/**
 * Writes docs/reference/api from the public types, and fails if a link or an example is invalid. It is a separate package
 * because TypeDoc needs the compiler API of TypeScript 6. Run it with `npm run generate:api`.
 */
import { globSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { Application } from 'typedoc'
import ts from 'typescript'
import { PROJECT_ROOT } from '../source-files.ts'
import { CHECKSUMS_FILE, checksumsOf } from './checksums.ts'
import { installTheme } from './theme.js'

/** The names that an example may use without declaring them. */
const PRELUDE = `
import { connect, HoldfastError, increment, open, procedure, type Collection, type Database, type Job, type Queue, type TypedCollection } from 'holdfast'
import { and, between, contains, eq, every, gt, gte, inArray, is, isNotNull, isNull, lt, lte, ne, none, not, or, some, startsWith } from 'holdfast'
import { connectMilvus, connectRedis } from 'holdfast/client'
import { withHoldfast } from 'holdfast/next'
declare global {
  var db: Database, books: Collection, mail: Queue<{ to: string }>, job: Job
  var notes: TypedCollection<{ dimension: 2; analyzer: 'english'; schema: { views: 'integer' } }>
}
`

/** Compiles each example as a module of its own, and returns the compiler's messages. */
function checkExamples(reflections, library) {
  const examples = new Map(
    reflections
      .flatMap(({ comment }) => comment?.getTags('@example') ?? [])
      .map(({ content }, at) => [
        path.join(PROJECT_ROOT, `example-${at}.mts`),
        PRELUDE + content.map(({ text }) => text.replace(/^```.*/gm, '')).join(''),
      ]),
  )
  const options = { ...library.getCompilerOptions(), noUnusedLocals: false }
  const host = ts.createCompilerHost(options)
  host.getSourceFile = (name, target) =>
    examples.has(name) ? ts.createSourceFile(name, examples.get(name), target) : library.getSourceFile(name)
  const program = ts.createProgram([...examples.keys()], options, host)
  console.log(`checking ${examples.size} examples`)
  const diagnostics = [...examples.keys()]
    .map((name) => program.getSourceFile(name))
    .flatMap((file) => [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)])
  return ts.formatDiagnosticsWithColorAndContext(diagnostics, host)
}

const application = await Application.bootstrapWithPlugins({ options: import.meta.dirname })
installTheme(application)
const entryPoints = application.getDefinedEntryPoints()
const project = application.converter.convert(entryPoints)
const reflections = Object.values(project.reflections)
application.validate(project)
await application.generateOutputs(project)
const problems = checkExamples(reflections, entryPoints[0].program)
if (problems !== '') application.logger.error(problems)
if (application.logger.hasErrors() || application.logger.hasWarnings()) process.exit(1)

const sources = reflections
  .map((reflection) => project.getSymbolIdFromReflection(reflection))
  // A symbol that the compiler synthesizes has no file.
  .filter((symbol) => symbol?.packageName === 'holdfast' && symbol.packagePath.endsWith('.ts'))
  .map((symbol) => symbol.packagePath)
const others = globSync(['docs/reference/api/*', 'tools/api-reference/{*.js,package.json,typedoc.json}'], {
  cwd: PROJECT_ROOT,
})
writeFileSync(CHECKSUMS_FILE, `${JSON.stringify(checksumsOf([...sources, ...others]), null, 2)}\n`)
