/** The operation behind `holdfast top --cancel`. */
import { invalidArgument } from '../../arguments.ts'
import type { AdminContext } from '../context.ts'

/** Resolves with false unless the call is a running read. */
export type CancelOperations = { cancelRead(id: string): Promise<boolean> }

export function cancelOperations({ node }: AdminContext): CancelOperations {
  return {
    cancelRead(id) {
      const [, nodeId, number] = (typeof id === 'string' && /^(.{1,255}):(\d{1,15})$/.exec(id)) || []
      if (nodeId === undefined) throw invalidArgument('the ID of a call has the form NODE:NUMBER')
      return node.activity.cancel(nodeId, Number(number))
    },
  }
}
