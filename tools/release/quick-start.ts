/** Installs a tarball in a new project, and follows the quick start that the tarball contains. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { output, ReleaseError, run } from './commands.ts'

/** A line such as `node hello.mjs basil URL   # basil`. */
type Step = { readonly slug: string; readonly needsCluster: boolean; readonly expected: string }

const DEMO_TIMEOUT_MS = 300_000

/** Throws unless the page has a program, and runs it both with and without a cluster. */
export function parseQuickStart(page: string): { program: string; steps: readonly Step[] } {
  const program = /^```js\n(.*?)^```$/ms.exec(page)?.[1]
  const steps = [...page.matchAll(/^node hello\.mjs (\w+)( URL)? +# (.+)$/gm)].map(
    ([, slug = '', url, expected = '']) => ({ slug, needsCluster: url !== undefined, expected }),
  )
  if (program === undefined || new Set(steps.map((step) => step.needsCluster)).size < 2)
    throw new ReleaseError('the quick start lacks its program, or the commands that run hello.mjs')
  return { program, steps }
}

/** `project` must be outside the checkout, or Node.js could find a missing dependency in the checkout's node_modules. */
export async function followQuickStart(tarball: string, project: string): Promise<void> {
  mkdirSync(project)
  writeFileSync(join(project, 'package.json'), '{ "private": true }\n')
  run(project, 'npm', 'install', '--no-audit', '--no-fund', '--loglevel=error', tarball)
  const page = readFileSync(join(project, 'node_modules/holdfast/docs/guide/quick-start.md'), 'utf8')
  const { program, steps } = parseQuickStart(page)
  writeFileSync(join(project, 'hello.mjs'), program)
  await withDemo(project, (url) => {
    for (const { slug, needsCluster, expected } of steps) {
      const args = ['hello.mjs', slug, ...(needsCluster ? [url] : [])]
      const printed = output(project, process.execPath, ...args).trimEnd()
      if (printed !== expected)
        throw new ReleaseError(`node ${args.join(' ')} printed "${printed}" instead of "${expected}"`)
      console.log(`ok      node ${args.join(' ')}: ${printed}`)
    }
  })
}

/** Runs `work` with the URL of the installed package's `holdfast demo`, and then stops the cluster. */
async function withDemo(project: string, work: (url: string) => void): Promise<void> {
  const args = ['demo', '--random-ports', '--data-dir', join(project, 'demo')]
  const demo = spawn(join(project, 'node_modules/.bin/holdfast'), args, {
    cwd: project,
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: DEMO_TIMEOUT_MS,
  })
  await once(demo, 'spawn')
  const exited = once(demo, 'exit')
  try {
    for await (const line of createInterface(demo.stdout)) {
      const url = /^URL: +(holdfast:\S+)/.exec(line)?.[1]
      if (url !== undefined) return work(url)
    }
    throw new ReleaseError('holdfast demo ended without printing its URL')
  } finally {
    demo.kill('SIGTERM')
    await exited
  }
}
