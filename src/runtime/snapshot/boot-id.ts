import { readFileSync } from 'node:fs'

/** An id that changes with each start of the host. A lab's host with its own disk has another one than the machine. */
export const bootId = (): string =>
  readFileSync(process.env.SHOAL_BOOT_ID_FILE ?? '/proc/sys/kernel/random/boot_id', 'utf8').trim()
