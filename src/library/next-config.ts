/**
 * Configures Next.js for `open()`. Next.js finds the files of its standalone output by following imports,
 * so it misses the worker threads, everything that they load, and the addons. This module lists those files.
 *
 * @module holdfast/next
 */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'

type ExtendedOptions = {
  serverExternalPackages: string[]
  outputFileTracingIncludes: Record<string, string[]>
}

type Manifest = { readonly dependencies?: object; readonly optionalDependencies?: object }

const ALL_ROUTES = '/**'
const OWN_FILES = [
  'package.json',
  'native/**/*',
  'protocols/**/*',
  'dist/**/*.{js,cjs}',
  'dist/dashboard/static/*',
]
/** Leaves out types, source maps and the addons of other operating systems. */
const DEPENDENCY_FILES = [
  '**/*.{js,cjs,mjs,json,wasm,proto,txt,css}',
  'data/**/*',
  '*.node',
  `prebuilds/${process.platform}-*/*.node`,
]

/**
 * Keeps Holdfast out of the application's bundles, and adds its files to the standalone output.
 * `directory` is that of `next.config`, if it is not the working directory.
 *
 * @example
 * export default withHoldfast({ output: 'standalone' })
 * @throws `TypeError` if `config` is a function or a promise.
 */
export function withHoldfast<const Config extends object>(
  config: Config,
  directory: string = process.cwd(),
): Config & ExtendedOptions {
  if (typeof config !== 'object' || config instanceof Promise)
    throw new TypeError(
      'withHoldfast() requires a configuration object; in a configuration function, apply it to the result',
    )
  const { serverExternalPackages = [], outputFileTracingIncludes: includes = {} } =
    config as Partial<ExtendedOptions>
  const root = realpathSync(directory)
  const isStandalone = 'output' in config && config.output === 'standalone'
  const patterns = isStandalone
    ? runtimePatterns().map((pattern) => relative(root, pattern).replaceAll(sep, '/'))
    : []
  return {
    ...config,
    serverExternalPackages: [...serverExternalPackages, 'holdfast'],
    outputFileTracingIncludes:
      patterns.length === 0
        ? includes
        : { ...includes, [ALL_ROUTES]: [...(includes[ALL_ROUTES] ?? []), ...patterns] },
  }
}

/** Glob patterns for Holdfast and its transitive dependencies. */
function runtimePatterns(): string[] {
  const own = fileURLToPath(new URL('../..', import.meta.url))
  const packages = new Set([own])
  const patterns: string[] = []
  for (const directory of packages) {
    patterns.push(
      ...(directory === own ? OWN_FILES : DEPENDENCY_FILES).map((pattern) => join(directory, pattern)),
    )
    for (const dependency of dependenciesOf(directory)) {
      const target = realpathSync(dependency)
      packages.add(target)
      // pnpm resolves a dependency through a symbolic link, which the output needs too.
      if (target !== dependency) patterns.push(dependency)
    }
  }
  return patterns
}

/** The directories of a package's installed dependencies. */
function dependenciesOf(directory: string): string[] {
  const file = join(directory, 'package.json')
  const { dependencies, optionalDependencies } = JSON.parse(readFileSync(file, 'utf8')) as Manifest
  const parents = createRequire(file).resolve.paths('holdfast') ?? []
  return Object.keys({ ...dependencies, ...optionalDependencies }).flatMap(
    (name) =>
      parents.map((parent) => join(parent, name)).find((path) => existsSync(join(path, 'package.json'))) ??
      [],
  )
}
