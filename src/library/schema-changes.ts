/** The application's calls that change a collection's fields in place. */

import type { SchemaChanges } from '../api/alter-types.ts'
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import type { HandleTransport } from './handle-policy.ts'
import { recording } from './migrations/recorded-calls.ts'
import { runningStep } from './migrations/running-step.ts'
import { toPlainData } from './row-inputs.ts'

/** `options` are those of `dropIndex`, which is permanent by default in a migration. */
export function isPermanent(options: unknown): boolean {
  const permanent =
    (isPlainObject(options) ? options['permanent'] : null) ?? runningStep.getStore()?.hasEnded === false
  if (typeof permanent !== 'boolean') throw invalidArgument('permanent must be a boolean')
  return permanent
}

export function createSchemaChanges(transport: HandleTransport): SchemaChanges {
  const recorded = recording(transport)
  return {
    addField: async (name, field, type, options = {}) =>
      recorded.call('addField', name, field, type, toPlainData(options, 'a default')),
    async dropField(name, field) {
      const existed = (await recorded.call('dropField', name, field)) as boolean | undefined
      if (existed === false)
        transport.policy.warnOnce(
          `dropField() dropped nothing: collection '${name}' never had a field '${field}'`,
        )
    },
    renameField: (name, from, to) => recorded.call('renameField', name, from, to),
    alterField: async (name, field, changes) =>
      recorded.call('alterField', name, field, toPlainData(changes, 'a default')),
    setExpiry: (name, field) => recorded.call('setExpiry', name, field),
  }
}
