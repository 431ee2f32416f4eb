import type { Logger } from '../common/log.js'
import { FREE_BYTES_FLOOR } from './options.js'

/** Tracks free space for the log. Without any, a leader rejects proposals. */
export class DiskSpaceMonitor {
  isFull = false

  constructor(
    private readonly dir: string,
    private readonly freeBytes: () => Promise<number>,
    private readonly logger: Logger,
  ) {}

  check(): void {
    this.freeBytes().then(
      (free) => {
        const isFull = free < FREE_BYTES_FLOOR
        if (isFull !== this.isFull) {
          const fields = { freeBytes: free, floorBytes: FREE_BYTES_FLOOR, dir: this.dir }
          if (isFull) this.logger.error('too little disk space left for the raft log; proposals are refused', fields)
          else this.logger.info('enough disk space for the raft log again', fields)
        }
        this.isFull = isFull
      },
      (e) => this.logger.warn('failed to check free disk space', { error: String(e) }),
    )
  }
}
