/** Runs a script of this directory in an environment that tools/setup-python.sh installed. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

/** The script reads JSON from standard input and prints JSON. */
export async function runPython<Output>(
  environment: string,
  script: string,
  input: unknown,
): Promise<Output> {
  const pathOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url))
  const python = pathOf(`../../../.programs/python-${environment}/bin/python`)
  const running = promisify(execFile)(python, [pathOf(script)], { maxBuffer: 64 * 1024 * 1024 })
  running.child.stdin?.end(JSON.stringify(input))
  return JSON.parse((await running).stdout) as Output
}
