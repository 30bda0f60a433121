/**
 * Finds the files that a suite reads. A recorded pass stays valid until one of them changes.
 *
 * Every suite reads the product. It also reads the files that its commands name, and whatever those name in turn: modules that they
 * import, scripts that they start, and pages that they follow. A path that a script computes cannot be found this way, so a script
 * also counts as reading the data files near it, and a suite declares any others in `reads`.
 *
 * A file too many only repeats a suite, whereas a missing file keeps an outdated pass. Each rule therefore errs towards more files.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { type Suite, testPatternsOf } from './suite.ts'

/** The source without its tests, the files at the root except pages, and the scripts that install and build. */
const PRODUCT =
  /^(?!.*\.test\.ts$)((src|native|protocols|bin)\/|[^/]+(?<!\.md)$|\.ci\/run$|tools\/(build\.js|prepare\.js|fill-compile-cache\.ts|setup-debian\.sh)$)/
const SCRIPT = /\.(ts|tsx|js|mjs|cjs|sh|py)$/
const TEST = /\.(test|spec)\.\w+$/
/** These files assign tests to suites, so they name tests that they do not run. */
const TEST_LISTS = ['tools/test-suites.ts', 'tools/ci/gate.ts']
const COMMENT_LINE = /^\s*(\/\/|\/\*|\*[ /]|# ).*$/gm
/** A word with a slash or an extension. It ends at a placeholder, so `docs/guide/${name}.md` names the directory. */
const PATH = /[\w.-]+(\/[\w./-]*|\.\w+)/g
const SHELL_VARIABLE = /\$\w+\//g

/** The files of one tree. Their texts are read from `root`, which must hold that tree. */
export class Inputs {
  readonly #root: string
  /** The ID of each file's content, by path. */
  readonly #contents: ReadonlyMap<string, string>
  readonly #paths: readonly string[]
  /** The files in and below each directory, without tests. A test is an input only of the suite that runs it. */
  readonly #directories = new Map<string, string[]>()
  /** Each data file belongs to the nearest directory that has a script. A page beside the scripts is not data. */
  readonly #data = new Map<string, string[]>()
  readonly #references = new Map<string, readonly string[]>()

  constructor(root: string, contents: ReadonlyMap<string, string>) {
    this.#root = root
    this.#contents = contents
    this.#paths = [...contents.keys()]
    const scriptDirectories = new Set(this.#paths.filter((file) => SCRIPT.test(file)).map(path.dirname))
    for (const file of this.#paths.filter((each) => !TEST.test(each))) {
      const parents = parentsOf(file)
      for (const parent of parents) this.#directories.getOrInsert(parent, []).push(file)
      const owner = parents.find((parent) => scriptDirectories.has(parent))
      const isPage = file.endsWith('.md') && owner === parents[0]
      if (owner !== undefined && !SCRIPT.test(file) && !isPage) this.#data.getOrInsert(owner, []).push(file)
    }
  }

  /** Changes if the suite's setup or any of its files changes, appears or disappears. */
  digestOf(suite: Suite): string {
    const hash = createHash('sha256').update(JSON.stringify(suite.setup ?? []))
    for (const file of this.filesOf(suite)) hash.update(`${file}\0${this.#contents.get(file)}\0`)
    return hash.digest('hex')
  }

  /** Sorted paths relative to the root. */
  filesOf({ setup = [], parts, tests = [], reads = [] }: Suite): readonly string[] {
    const commands = [...setup, ...parts]
    const found = new Set([
      ...this.#namedIn(this.#withScripts(commands.join('\n')), '.'),
      ...[...commands.flatMap(testPatternsOf), ...tests].flatMap((glob) => this.#matching(glob)),
      ...this.#paths.filter((file) => reads.some((prefix) => file.startsWith(prefix))),
    ])
    // The iteration also visits the files that it adds.
    for (const file of found) for (const other of this.#referencesOf(file)) found.add(other)
    return this.#paths.filter((file) => found.has(file) || PRODUCT.test(file)).sort()
  }

  /** Replaces each `npm run NAME` with the script of that name. */
  #withScripts(commands: string): string {
    return commands.replace(/npm run ([\w:]+)/g, (_, name: string) => {
      const { scripts } = JSON.parse(this.#read('package.json')) as { scripts: Record<string, string> }
      return scripts[name] ?? assert.fail(`package.json has no script ${name}`)
    })
  }

  #read(file: string): string {
    return readFileSync(path.join(this.#root, file), 'utf8')
  }

  #matching(glob: string): readonly string[] {
    if (this.#contents.has(glob)) return [glob]
    return this.#paths.filter((file) => TEST.test(file) && path.matchesGlob(file, glob))
  }

  /** The product reads nothing outside itself. The pages that its messages cite are not inputs. */
  #referencesOf(file: string): readonly string[] {
    if (!SCRIPT.test(file) || PRODUCT.test(file) || TEST_LISTS.includes(file)) return []
    return this.#references.getOrInsertComputed(file, () => {
      const directory = path.dirname(file)
      const text = this.#read(file).replace(COMMENT_LINE, '')
      const listsDirectory = /readdir(Sync)?\(import\.meta\.dirname\)/.test(text)
      const nearby = (listsDirectory ? this.#directories : this.#data).get(directory) ?? []
      return [...this.#namedIn(text, directory), ...nearby]
    })
  }

  /** The files that the text names by a path from `directory` or from the root, and those in the directories that it names. */
  #namedIn(text: string, directory: string): readonly string[] {
    const words = new Set(text.replace(SHELL_VARIABLE, '').match(PATH))
    return [...words]
      .filter((word) => /\w/.test(word))
      .flatMap((word) => [path.join(directory, word), path.join('.', word)])
      .map((name) => name.replace(/\/$/, ''))
      .flatMap((name) => (this.#contents.has(name) ? [name] : (this.#directories.get(name) ?? [])))
  }
}

/** The directories that contain the file, the innermost first and without the root. */
function parentsOf(file: string): readonly string[] {
  const parent = path.dirname(file)
  return parent === '.' ? [] : [parent, ...parentsOf(parent)]
}
