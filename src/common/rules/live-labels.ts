// The labels of a mount whose change takes effect without a restart of its task. Pure.
import { LABELS } from './label-table.js'
import type { Labels } from './labels.js'
import { GROUP_LABEL } from './volume-group.js'
import { labelledSizeBytes, SIZE_LABEL } from './volume-size.js'

/** The labels of backups that the managers read from the service. A backup command runs in a task that has its label. */
const isBackupSetting = (key: string): boolean => /^shoal\.backup($|\.(?!(restore-)?command$))/.test(key)

/**
 * Returns a mount's labels without those that apply while its task runs. In a project these include the settings of
 * backups, if the volume has its home also without them.
 */
export function restartingLabels(labels: Labels, { isOfProject }: { readonly isOfProject: boolean }): Labels {
  const isSized = Boolean(labelledSizeBytes(labels))
  const hasLiveBackups = isOfProject && (isSized || GROUP_LABEL in labels)
  if (!isSized && !hasLiveBackups) return labels
  return Object.fromEntries(
    Object.entries(labels).flatMap(([key, value]) => {
      // Whether a volume has a size at all does matter.
      if (key === SIZE_LABEL && isSized) return [[key, 'any']]
      return (isSized && LABELS[key]?.appliesLive) || (hasLiveBackups && isBackupSetting(key)) ? [] : [[key, value]]
    }),
  )
}
