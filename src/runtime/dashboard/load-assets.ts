/**
 * Reads the dashboard's files into memory on the first request. Requests only select from this table and never name a path
 * on disk. The package contains the modules as JavaScript; in a checkout, a short-lived thread strips their types.
 */
import { once } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import { extname } from 'node:path'
import { Worker } from 'node:worker_threads'
import { workerUrl } from '../../env-node/worker-url.ts'
import type { Asset } from '../../server/monitoring/http/dashboard-routes.ts'

const MODULES = new URL('../../dashboard/', import.meta.url)
const STATIC_FILES = new URL('static/', MODULES)
const EXTENSION = extname(import.meta.url)

/** The names on the left are those in index.html. */
const LIBRARIES = {
  'preact.js': 'preact',
  'preact-hooks.js': 'preact/hooks',
  'uplot.js': 'uplot/dist/uPlot.esm.js',
  'uplot.css': 'uplot/dist/uPlot.min.css',
}

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml',
}

type Files = readonly (readonly [name: string, text: string])[]
type Assets = ReadonlyMap<string, Asset>

/** Returns a loader that caches a successful load, and tries again on the next call after a failed one. */
export function makeAssetLoader(): () => Promise<Assets> {
  let loading: Promise<Assets> | null = null
  return () => {
    loading ??= loadAssets().catch((error: unknown) => {
      loading = null
      throw error
    })
    return loading
  }
}

async function loadAssets(): Promise<Assets> {
  const [statics, sources, libraries] = await Promise.all([
    readDirectory(STATIC_FILES, (name) => extname(name) in CONTENT_TYPES),
    readDirectory(MODULES, (name) => name.endsWith(EXTENSION) && !name.endsWith('.test.ts')),
    Promise.all(
      Object.entries(LIBRARIES).map(
        async ([name, specifier]) =>
          [name, await readFile(new URL(import.meta.resolve(specifier)), 'utf8')] as const,
      ),
    ),
  ])
  const modules = EXTENSION === '.ts' ? await stripTypes(sources) : sources
  return new Map(
    [...statics, ...modules, ...libraries].map(([name, body]) => [
      name,
      { contentType: CONTENT_TYPES[extname(name)] as string, body },
    ]),
  )
}

async function readDirectory(directory: URL, isWanted: (name: string) => boolean): Promise<Files> {
  const names = (await readdir(directory)).filter(isWanted)
  return Promise.all(
    names.map(async (name) => [name, await readFile(new URL(name, directory), 'utf8')] as const),
  )
}

async function stripTypes(sources: Files): Promise<Files> {
  const worker = new Worker(workerUrl(import.meta.url, 'strip-types-worker'), {
    workerData: sources,
    execArgv: ['--disable-warning=ExperimentalWarning'],
  })
  const [modules] = await once(worker, 'message')
  return modules as Files
}
