/** The first call of a handle, which learns the nodes' time and operations. It explains the failures that no retry can mend. */

import type { HoldfastError } from '../../api/holdfast-error.ts'
import type { Hello, Outcome } from '../../api/wire/protocol.ts'
import { controlCall, toHoldfastError } from './call-frames.ts'
import { OtherReleaseError } from './other-release.ts'
import { type CallScope, RemoteCall } from './remote-call.ts'
import { type RemoteHost, UntrustedHostError } from './remote-host.ts'

export class HelloCall extends RemoteCall {
  override readonly operation = 'connect'
  readonly #hostCount: number
  readonly #untrusted = new Set<RemoteHost>()
  #otherRelease: HoldfastError | undefined

  constructor(scope: CallScope) {
    super(scope, controlCall('hello'))
    this.#hostCount = scope.hosts.length
  }

  ask(): Promise<Hello> {
    return this.run('read').catch((error: HoldfastError) => {
      throw (error.code === 'deadlineExceeded' && this.#otherRelease) || error
    }) as Promise<Hello>
  }

  override send(host: RemoteHost): Promise<Outcome> {
    return super.send(host, 0, 0).catch((error: unknown) => {
      // The attempts continue, because one address may lead to several nodes, and an upgraded node may be restarting.
      if (error instanceof OtherReleaseError) this.#otherRelease = error.cause
      const isLast = error instanceof UntrustedHostError && this.#untrusted.add(host).size === this.#hostCount
      throw isLast ? toHoldfastError(error) : error
    })
  }
}
