/**
 * Runs a container specification as a plain process, with the entry point and environment of the Dockerfile.
 *
 * Three things stand in for a container engine: dist/ replaces the image, each container binds its own loopback
 * address instead of 0.0.0.0, and a volume's mount path is replaced by a temporary directory. Host names resolve through
 * an /etc/hosts in a private mount namespace, and never through DNS.
 */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { temporaryDirectory } from '../../integration/holdfast-process.ts'

export type ContainerSpec = {
  readonly hostName: string
  readonly environment: Readonly<Record<string, string>>
  readonly mountPaths: readonly string[]
}

export type Container = {
  readonly address: string
  start(): void
  kill(): Promise<void>
  /** As `docker exec`; resolves with the standard output. */
  exec(words: readonly string[]): Promise<string>
  /** Polls until `check` is true. Fails with the container's output if it exits first. */
  until(check: () => Promise<boolean>): Promise<void>
}

const MOUNT_AND_RUN =
  'for f in hosts nsswitch.conf; do mount --bind "$0/$f" "/etc/$f" || exit; done; exec "$@"'

export const DOCKERFILE = readFileSync(join(PROJECT_ROOT, 'deploy/docker/Dockerfile'), 'utf8')
const IMAGE_ENVIRONMENT = Object.fromEntries(
  [...DOCKERFILE.matchAll(/^ENV (\w+)=(.*)$/gm)].map(([, name, value]) => [name, value]),
) as Record<string, string>

export function imageCommand(instruction: 'ENTRYPOINT' | 'CMD' | 'HEALTHCHECK' | 'RUN'): readonly string[] {
  const found = new RegExp(`^${instruction} [^[\\n]*(\\[.*\\])$`, 'm').exec(DOCKERFILE)
  return JSON.parse(found?.[1] ?? assert.fail(`the Dockerfile has no ${instruction}`)) as string[]
}

/** Returns a function that creates a container with one of the host names. */
export async function createContainerEngine(
  t: TestContext,
  hostNames: readonly string[],
): Promise<(spec: ContainerSpec) => Container> {
  const containers: Container[] = []
  t.after(() => Promise.all(containers.map((container) => container.kill())))
  const root = await temporaryDirectory(t)
  const addressOf = (index: number): string => `127.0.7.${index + 1}`
  writeFileSync(
    join(root, 'hosts'),
    hostNames.map((hostName, index) => `${addressOf(index)} ${hostName}\n`).join(''),
  )
  const program = `#!/bin/sh\nexec '${process.execPath}' '${join(PROJECT_ROOT, 'dist/cli/main.js')}' "$@"\n`
  writeFileSync(join(root, 'holdfast'), program, { mode: 0o755 })
  writeFileSync(join(root, 'nsswitch.conf'), 'hosts: files\n')
  return (spec) => {
    assert(hostNames.includes(spec.hostName), `unknown host ${spec.hostName}`)
    const container = createContainer(root, spec, addressOf(hostNames.indexOf(spec.hostName)))
    containers.push(container)
    return container
  }
}

function createContainer(root: string, spec: ContainerSpec, address: string): Container {
  const home = join(root, address)
  for (const mountPath of spec.mountPaths) mkdirSync(join(home, mountPath), { recursive: true })
  const env: Record<string, string> = { PATH: `${root}:${dirname(process.execPath)}:${process.env['PATH']}` }
  const onHost = (value: string): string => {
    const isMounted = spec.mountPaths.some((mountPath) => `${value}/`.startsWith(`${mountPath}/`))
    assert(isMounted || !value.startsWith('/'), `${value} is outside every volume`)
    return isMounted ? join(home, value) : value.replace(/^0\.0\.0\.0$/, address)
  }
  for (const [name, value] of Object.entries({ ...IMAGE_ENVIRONMENT, ...spec.environment }))
    env[name] = onHost(value)
  const inNamespace = (words: readonly string[]): string[] => [
    ...['--map-root-user', '--mount', 'sh', '-c', MOUNT_AND_RUN, root],
    ...words,
  ]
  let child: ReturnType<typeof spawn> | undefined
  let exited: Promise<unknown> = Promise.resolve()
  let output = ''
  return {
    address,
    start: () => {
      const words = [...imageCommand('ENTRYPOINT'), ...imageCommand('CMD')]
      child = spawn('unshare', inNamespace(words), { env, stdio: ['ignore', 'pipe', 'pipe'] })
      exited = once(child, 'close')
      for (const stream of [child.stdout, child.stderr])
        stream?.on('data', (chunk) => (output += String(chunk)))
    },
    kill: async () => {
      child?.kill('SIGKILL')
      await exited
    },
    exec: async (words) => (await promisify(execFile)('unshare', inNamespace(words), { env })).stdout,
    until: async (check) => {
      const endMs = performance.now() + 120_000
      while (!(await check())) {
        assert(child?.exitCode === null && performance.now() < endMs, `${spec.hostName}:\n${output}`)
        await sleep(250)
      }
    },
  }
}
