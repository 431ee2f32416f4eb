// Wall clocks of a lab's daemons that can be set (native/clock-jump.c).
import { execFileSync } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Lab, LabHost } from './support.js'

/** The daemons that this process starts from now on follow `setClock`. */
export function enableClockJumps(lab: Lab): void {
  const library = join(lab.plan.dir, 'clock-jump.so')
  execFileSync('cc', ['-O2', '-shared', '-fPIC', '-o', library, 'test/integration/native/clock-jump.c'])
  for (const host of lab.plan.hosts) setClock(host, 0)
  process.env.LD_PRELOAD = library
}

/** Sets how far a daemon's wall clock is ahead of the machine's. */
export function setClock(host: LabHost, offsetMs: number): void {
  const file = join(dirname(host.socket), 'clock')
  const ns = Buffer.alloc(8)
  ns.writeBigInt64LE(BigInt(Math.round(offsetMs)) * 1_000_000n)
  // In place: daemons have it mapped, and would be ended by a page that is cut off.
  writeFileSync(file, ns, { flag: existsSync(file) ? 'r+' : 'w' })
}
