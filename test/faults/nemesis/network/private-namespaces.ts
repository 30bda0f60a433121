/**
 * Moves the run into its own network and mount namespaces. Its devices and mounts are then invisible to other processes
 * on the host, and disappear however the run ends.
 */
import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { promisify } from 'node:util'

const UNSHARE = ['--net', '--mount', '--propagation', 'private'] as const
const run = promisify(execFile)

/** Returns why namespaces are unavailable on this host, or null if they are available. */
export async function namespacesMissing(): Promise<string | null> {
  if (process.platform !== 'linux') return 'namespaces need Linux'
  if (process.getuid?.() !== 0) return 'namespaces need root'
  if (!existsSync('/dev/net/tun')) return 'there is no /dev/net/tun'
  try {
    await run('unshare', [...UNSHARE, 'true'])
    for (const [tool, word] of [
      ['ip', '-V'],
      ['ss', '-V'],
      ['nsenter', '-V'],
    ] as const)
      await run(tool, [word])
    return null
  } catch (error) {
    return `no namespaces: ${error instanceof Error ? error.message : String(error)}`
  }
}

/** Reruns the same command in new namespaces, and resolves with its exit code. */
export async function rerunInNamespaces(script: string, words: readonly string[]): Promise<number> {
  const child = spawn('unshare', [...UNSHARE, process.execPath, script, ...words], { stdio: 'inherit' })
  // These listeners run before any other that would exit this process on the signal.
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.prependListener(signal, () => child.kill(signal))
  const [code] = (await once(child, 'close')) as [number | null]
  return code ?? 1
}

/** Unmounts everything below `directory` on exit, so that the directory can be removed however the run ends. */
export function unmountAtExit(directory: string): void {
  process.prependOnceListener('exit', () => {
    const mounted = readFileSync('/proc/self/mounts', 'utf8')
      .split('\n')
      .map((line) => line.split(' ')[1] ?? '')
      .filter((path) => path.startsWith(`${directory}/`))
    for (const path of mounted) spawnSync('umount', ['--lazy', path])
  })
}
