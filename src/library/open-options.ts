/** The options of `open()` that configure the node, on which all handles of a database must agree. */
import type { OpenOptions } from '../api/api.ts'

export type NodeOptions = Omit<OpenOptions, 'onLog' | 'maxWaitMs' | 'procedures'> & {
  /** An absolute path. */
  readonly procedures?: string | undefined
  readonly isTemporary?: boolean
  /** See `StartRequest.isRestart`. */
  readonly isRestart?: boolean
}

/** Flattens the options to text under names such as `listen.redis`, and omits the absent ones. */
export function comparable({
  shared,
  listen,
  password,
  procedures,
  settings,
}: NodeOptions): Record<string, string> {
  const entries = [
    ['shared', shared || undefined],
    ['password', password],
    ['procedures', procedures],
    ...Object.entries(listen ?? {}).map(([name, value]) => [`listen.${name}`, value]),
    ...Object.entries(settings ?? {}).map(([name, value]) => [`settings.${name}`, value]),
  ]
  return Object.fromEntries(
    entries.flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])),
  )
}

/** Returns the names of the options that differ from those of the running node. `running` is a result of `comparable`. */
export function differingOptions(options: NodeOptions, running: Readonly<Record<string, unknown>>): string[] {
  const given = comparable(options)
  return Object.keys({ ...given, ...running }).filter((name) => given[name] !== running[name])
}
