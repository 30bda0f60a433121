/** Carries out HOLDFAST.DIAGNOSTICS through the runtime, and converts its result or failure to a reply. */
import { utf8ToBytes } from '../../base/bytes.ts'
import { redisErrorLine } from '../../base/errors/error-edges.ts'
import { toStorageError } from '../../base/errors/errors.ts'
import { error } from '../../kv/reply.ts'
import type { ServerFacts } from '../../redis/server-facts.ts'
import type { NodeOptions } from '../node-options.ts'

export function diagnosticsControl(diagnose: NodeOptions['diagnose']): ServerFacts['diagnose'] {
  return async (request) => {
    if (diagnose === undefined) return error('ERR diagnostics are not available on this node')
    try {
      return utf8ToBytes(JSON.stringify(await diagnose(request)))
    } catch (thrown) {
      return error(redisErrorLine(toStorageError(thrown)))
    }
  }
}
