import { readFileSync } from 'node:fs'
import type { OverlayContext } from './context.js'

/** Values by the sysctl's name, in which a slash stands for a dot of an interface's name. */
export type Sysctls = Readonly<Record<string, string>>

/** Writes those of the host's sysctls that another program has changed, as `sysctl --system` does by a pattern. */
export async function restoreSysctls(ctx: Pick<OverlayContext, 'native' | 'log'>, wanted: Sysctls): Promise<void> {
  const changed = Object.entries(wanted).filter(([name, value]) => readSysctl(name) !== value)
  if (changed.length === 0) return
  await ctx.native.netSysctl(null, Object.fromEntries(changed))
  ctx.log.warn('restored sysctls that another program changed; check /etc/sysctl.d', {
    sysctls: changed.map(([name]) => name),
  })
}

function readSysctl(name: string): string {
  const path = name.replace(/[./]/g, (separator) => (separator === '.' ? '/' : '.'))
  return readFileSync(`/proc/sys/${path}`, 'utf8').trim()
}
