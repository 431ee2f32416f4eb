import { hash } from 'node:crypto'
import type { OverlayContext } from '../context.js'

/**
 * The mark that tells this daemon's links from those of another one on the same host. A link that has it and belongs to
 * nobody is removed at the next start.
 */
export const linkAlias = (
  { options: { instance, runDir } }: { readonly options: Pick<OverlayContext['options'], 'instance' | 'runDir'> },
  what: string,
): string => `${instance}:${hash('sha256', runDir).slice(0, 8)}:${what}`

/** Whether the alias is that of a daemon with this name, whatever data root it has. */
export const isShoalLink = ({ options: { instance } }: OverlayContext, alias: string): boolean =>
  alias.startsWith(`${instance}:`)
