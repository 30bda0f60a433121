/** Implements HOLDFAST.DIAGNOSTICS for this process. One profile runs at a time, and shutdown ends it. */
import { storageError } from '../../base/errors/errors.ts'
import type { Logger } from '../../env/logger.ts'
import type { DiagnosticsRequest } from '../../redis/diagnostics-request.ts'
import type { ResolvedOptions } from '../options/resolved-options.ts'
import { processReport } from './process-report.ts'
import { RecentLog } from './recent-log.ts'

export class Diagnostics {
  /** The node must use this logger, or its log lines do not appear in reports. */
  readonly logger: Logger
  readonly #resolved: ResolvedOptions
  readonly #log = new RecentLog()
  readonly #stopping = new AbortController()
  #isProfiling = false

  constructor(resolved: ResolvedOptions, logger: Logger) {
    this.#resolved = resolved
    this.logger = this.#log.wrap(logger)
  }

  async run(request: DiagnosticsRequest): Promise<unknown> {
    if (request.kind === 'report') return processReport(this.#resolved, this.#log.lines)
    if (this.#isProfiling)
      throw storageError('requestRefused', {
        message: 'another profile is being taken on this node',
        hint: 'Retry when it has ended.',
      })
    this.#isProfiling = true
    this.logger.info('taking a profile', request)
    try {
      // Loaded on demand, because Node.js can be built without the inspector.
      const { takeProfile } = await import('./take-profile.ts')
      return await takeProfile(request, this.#stopping.signal)
    } finally {
      this.#isProfiling = false
    }
  }

  stop(): void {
    this.#stopping.abort(storageError('nodeDraining'))
  }
}
