import { createServer } from 'node:net'
import type { Clock } from '../../../common/clock.js'
import { conflict } from '../../../common/errors.js'
import { poll } from '../engine-api.js'

/** The agent of an interrupted command may take this long to remove its incomplete copies, in ms. */
const LOCK_TIMEOUT_MS = 20_000

/**
 * Allows one command or agent on a host, until this process exits. The lock is an abstract socket, which the kernel
 * releases however that happens.
 */
export async function lockHost(clock: Clock): Promise<void> {
  const bind = (): Promise<string | null> =>
    new Promise((resolve) => {
      const server = createServer((socket) => socket.destroy())
      server.on('error', (caught) => resolve(caught.message))
      server.listen('\0shoal-migrate-swarm', () => resolve(null)).unref()
    })
  await poll(clock, bind, LOCK_TIMEOUT_MS).catch(() => {
    throw conflict('locked', 'another "shoal migrate swarm" is running on this host: wait for it to end')
  })
}
