import { linkAlias } from './drivers/link-alias.js'
import { loadNetNative } from './native.js'
import type { OverlayOptions } from './options.js'

/** Whether containers of a daemon with another run directory have links with this name in this network namespace. */
export async function isInstanceInUse(options: Pick<OverlayOptions, 'instance' | 'runDir'>): Promise<boolean> {
  const own = linkAlias({ options }, '')
  const ofOthers = (alias: string): boolean => alias.startsWith(`${options.instance}:`) && !alias.startsWith(own)
  // A bridge alone does not count. It stays when a daemon has ended normally, and is used again.
  return (await loadNetNative().netLinks(null)).some((l) => ofOthers(l.alias) && !l.alias.includes(':br:'))
}
