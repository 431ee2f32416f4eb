import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:net'

/** Below those that the kernel gives to whoever names none (ip_local_port_range): nobody comes across them by chance. */
const FIRST = 10_000
/** Each process has ports of its own, as test files run beside each other. The first of them is its claim. */
const OF_A_PROCESS = 100
const PROCESSES = 200

async function claim(): Promise<number> {
  for (let i = process.pid; ; i++) {
    const port = FIRST + (i % PROCESSES) * OF_A_PROCESS
    const held = createServer().unref()
    try {
      await once(held.listen(port, '127.0.0.1'), 'listening')
      return port
    } catch {} // Another process has it.
  }
}

let claimed: Promise<number> | null = null
let taken = 0

const TIME_WAIT = '06'

/**
 * Whether nobody has a port, as the kernel lists them. To try it with a socket would take it for a moment longer: a program
 * that is just being started has that socket too.
 */
function isFree(port: number, allowsTimeWait: boolean): boolean {
  const hex = port.toString(16).toUpperCase().padStart(4, '0')
  return ['tcp', 'tcp6', 'udp', 'udp6'].every((list) =>
    readFileSync(`/proc/self/net/${list}`, 'utf8')
      .split('\n')
      .map((line) => line.trim().split(/\s+/))
      .every(([, local = '', , state]) => !local.endsWith(`:${hex}`) || (allowsTimeWait && state === TIME_WAIT)),
  )
}

/** A port of loopback that nobody has, by TCP or UDP. It stays free until whoever it is for takes it, and while he is away. */
export async function freePort(): Promise<number> {
  claimed ??= claim()
  const first = await claimed
  // An earlier process may have left a port in TIME_WAIT, which a server can bind only with SO_REUSEADDR.
  for (const allowsTimeWait of [false, true])
    for (let i = 1; i < OF_A_PROCESS; i++) {
      const port = first + 1 + (taken++ % (OF_A_PROCESS - 1))
      if (isFree(port, allowsTimeWait)) return port
    }
  throw new Error(`all of the ports ${first} to ${first + OF_A_PROCESS - 1} are in use`)
}
