/** The application's calls that change a collection's fields in place. */

import type { SchemaChanges } from '../api/alter-types.ts'
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import type { HandleTransport } from './handle-policy.ts'
import { currentStep } from './migrations/running-step.ts'
import { toPlainData } from './row-inputs.ts'

/** `options` are those of `dropIndex`, which is permanent by default in a migration. */
export function isPermanent(options: unknown): boolean {
  const permanent = (isPlainObject(options) ? options['permanent'] : null) ?? currentStep() !== undefined
  if (typeof permanent !== 'boolean') throw invalidArgument('permanent must be a boolean')
  return permanent
}

export function createSchemaChanges(transport: HandleTransport): SchemaChanges {
  return {
    addField: async (name, field, type, options = {}) =>
      transport.call('addField', name, field, type, toPlainData(options, 'a default')),
    async dropField(name, field) {
      const existed = (await transport.call('dropField', name, field)) as boolean | undefined
      if (existed === false)
        transport.policy.warnOnce(
          `dropField() dropped nothing: collection '${name}' never had a field '${field}'`,
        )
    },
    renameField: (name, from, to) => transport.call('renameField', name, from, to),
    alterField: async (name, field, changes) =>
      transport.call('alterField', name, field, toPlainData(changes, 'a default')),
    setExpiry: (name, field) => transport.call('setExpiry', name, field),
  }
}
