import { readFileSync } from 'node:fs'

/** An id that changes with each start of the host. */
export const bootId = (): string => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
