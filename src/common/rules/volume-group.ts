// The label shoal.group (docs/internals/volume-groups.md).
import { isGroupValue, LABELS } from './label-table.js'
import type { Labels } from './labels.js'
import { STACK_LABEL } from './stack-label.js'

/** The label that gives several volumes one home, standby and backup. */
export const GROUP_LABEL = 'shoal.group'

const SUFFIX = '.group'

/**
 * The name of the group that a volume's labels ask for: `STACK_NAME.group`, or `NAME.group` outside a stack. "" for `none`,
 * and null without a valid label.
 */
export function labelledGroup(labels: Labels, stack: string = labels[STACK_LABEL] ?? ''): string | null {
  const value = labels[GROUP_LABEL]?.trim().toLowerCase() ?? ''
  if (!isGroupValue(value)) return null
  return value === 'none' ? '' : `${stack && `${stack}_`}${value}${SUFFIX}`
}

/** Whether all members of a group share this label. */
export const isSharedLabel = (key: string): boolean => LABELS[key]?.isShared === true

/** Returns the labels of a member that belong to its group. */
export const groupLabels = (labels: Labels): Record<string, string> =>
  Object.fromEntries(
    Object.entries(labels).filter(([key]) => isSharedLabel(key) || key === GROUP_LABEL || key === STACK_LABEL),
  )

/** Returns the labels that a member keeps for itself. */
export const memberLabels = (labels: Labels): Record<string, string> =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => !isSharedLabel(key)))

export const isGroupName = (name: string): boolean => name.endsWith(SUFFIX)
