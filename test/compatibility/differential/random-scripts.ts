/** Sends random calls through a script or a function that forwards its arguments to `redis.pcall`. */
import { createHash } from 'node:crypto'
import type { SimRandom } from '../../../sim/world/random.ts'

type Words = readonly string[]

const FORWARD = 'return redis.pcall(unpack(ARGV))'
const SHA = createHash('sha1').update(FORWARD).digest('hex')
const LIBRARY = `#!lua name=forwarding
local function forward(_, args) return redis.pcall(unpack(args)) end
redis.register_function('forward', forward)
redis.register_function{function_name = 'forward_ro', callback = forward, flags = {'no-writes'}}`

/** For each scripting command, the argument before the key count: the script, its SHA or the function name. */
export const SCRIPT_FORMS: Readonly<Record<string, string>> = {
  eval: FORWARD,
  evalsha: SHA,
  eval_ro: FORWARD,
  evalsha_ro: SHA,
  fcall: 'forward',
  fcall_ro: 'forward_ro',
}

export const SCRIPT_SETUP: readonly Words[] = [
  ['script', 'load', FORWARD],
  ['function', 'load', 'replace', LIBRARY],
]

export function throughScript(random: SimRandom, call: Words): Words {
  // Redis refuses XREAD and XREADGROUP with BLOCK in a script. We run them without waiting.
  if (call.includes('BLOCK')) return call
  // Redis treats PFCOUNT as a write in a read-only script, because it updates a cache. We allow it.
  const isWritable = call[0]?.toLowerCase() === 'pfcount'
  const forms = Object.entries(SCRIPT_FORMS).filter(([name]) => !(isWritable && name.endsWith('_ro')))
  return [...random.pick(forms), '0', ...call]
}

/** The call that a script forwards, or the call itself. */
export function forwardedCall(call: Words): Words {
  return Object.hasOwn(SCRIPT_FORMS, call[0] as string) ? call.slice(3) : call
}
