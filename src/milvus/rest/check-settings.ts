/** Bounds the work of schema validation, which allocates an issue for each invalid value of a body. */
import { RestCode, RestError } from './rest-error.ts'

const SETTINGS_MAX = 65_536
/** The members of a request that its route checks itself, stopping at the first error. */
const PAYLOAD = /^(data|ids?|exprParams)$/i

/** Rejects a body that has too many values outside the `PAYLOAD` members, or a number outside them that overflows a double. */
export function checkSettings(body: unknown): void {
  let count = 0
  const visit = (name: string, value: unknown, isRequest: boolean): void => {
    if (++count > SETTINGS_MAX)
      throw new RestError(
        RestCode.tooLarge,
        `the body is limited to ${SETTINGS_MAX} values outside data, id, ids and exprParams`,
      )
    if (typeof value === 'number' && !Number.isFinite(value))
      throw new RestError(RestCode.badFormat, `${name} is out of range for a double`)
    if (Array.isArray(value)) for (const item of value) visit(name, item, isRequest)
    else if (typeof value === 'object' && value !== null)
      for (const key of Object.keys(value))
        if (!isRequest || !PAYLOAD.test(key))
          visit(key, value[key as keyof object], isRequest && key.toLowerCase() === 'search')
  }
  visit('the body', body, true)
}
