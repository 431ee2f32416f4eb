// Decides what a sealed copy of a project leaves out (docs/reference/copies.md). The command and the leader both apply
// these rules.
import { ADDRESS_JOB_LABEL } from './address-job.js'
import { DOMAIN_LABEL, DOMAIN_LABELS, REDIRECT_LABEL, TLS_LABEL } from './domain-labels.js'
import { DUMP_LABEL } from './dumps.js'
import type { Labels } from './labels.js'
import { isWithin } from './mount-paths.js'
import { proxyOfLabel } from './proxy-labels.js'
import { SURVIVE_LABEL } from './survive-label.js'
import { isSharedLabel } from './volume-group.js'
import { SIZE_LABEL } from './volume-size.js'
/** The service label that names the stack whose project files a copy's tasks may mount. */
export const COPY_OF_LABEL = 'shoal.copy-of'
/** The log drivers that write only to the node's disk. A copy names one, since a default may send its logs elsewhere. */
export const LOCAL_LOG_DRIVERS: readonly string[] = ['local', 'json-file', 'none']

/** The paths of a node that have neither data nor sockets. */
const HARMLESS_HOST_PATHS = ['/etc/localtime', '/etc/timezone', '/usr/share/zoneinfo', '/etc/ssl/certs']

/** Whether a copy may mount this path of its node, read-only. */
export const isHarmlessHostPath = (path: string): boolean =>
  !path.includes('..') && !path.includes('{{') && HARMLESS_HOST_PATHS.some((known) => isWithin(path, known))

/** The name that a volume, network or secret of `source` has in its copy `stack`. */
export function nameInCopy(name: string, { source, stack }: Record<'source' | 'stack', string>): string {
  const hasPrefix = name.startsWith(`${source}_`) || name.startsWith(`${source}-`)
  return `${stack}_${hasPrefix ? name.slice(source.length + 1) : name}`
}

/** Whether the labels make a service a scheduled job or an address job. A copy has neither. */
export const isTriggeredJob = (labels: Labels): boolean => 'shoal.schedule' in labels || ADDRESS_JOB_LABEL in labels

/**
 * Whether a label of a service or its containers is one that no copy has. Those of domains depend on the copy. Other proxies
 * read theirs from all services, and would send production's requests to the copy.
 */
export const isProductionLabel = (key: string): boolean =>
  [DUMP_LABEL, SURVIVE_LABEL, 'shoal.min-available'].includes(key) || proxyOfLabel(key) !== null

/** Whether a label of a volume asks for a standby, a failover, backups or restore points. */
export const isProtectionLabel = (key: string): boolean =>
  (isSharedLabel(key) && key !== SIZE_LABEL) || key.startsWith('shoal.backup')

const without = <T>(labels: Readonly<Record<string, T>>, isDropped: (key: string) => boolean): Record<string, T> =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => !isDropped(key)))

export const sealedVolumeLabels = <T>(labels: Readonly<Record<string, T>> = {}): Record<string, T> =>
  without(labels, isProtectionLabel)

/** The labels of a service or its containers in a copy. One that gets a domain of its own keeps its access rules and options. */
export function sealedLabels(labels: Labels = {}, { hasDomain = false } = {}): Record<string, string> {
  const isOfProductionDomain = (key: string): boolean =>
    key === DOMAIN_LABEL || key === REDIRECT_LABEL || (key === TLS_LABEL && labels[key]!.includes(':'))
  return without(
    labels,
    (key) => isProductionLabel(key) || (hasDomain ? isOfProductionDomain(key) : DOMAIN_LABELS.includes(key)),
  )
}
