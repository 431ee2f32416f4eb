// Translates `shoal protect --rehearse` and `--no-rehearse` into a key of x-shoal. Pure.

import type { Labels } from '../../common/rules/labels.js'
import { REHEARSE_KEY } from '../../common/rules/rehearse-setting.js'
import { pointRetentionMs } from '../../common/rules/restore-points.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { isProjectData } from '../deploy/data-group.js'
import { EXTENSION } from '../deploy/path-settings.js'
import { projectRehearses } from '../deploy/protection.js'
import { POINT_RETENTION, type ProtectFlags } from './changes.js'
import type { LabelEdit } from './shoal-file.js'

const lacksPoints = (project: Project, labels: Labels): boolean =>
  !pointRetentionMs(labels) && Object.values(project.volumes).some(isProjectData)

/** Returns the flags with the restore points that `--rehearse` needs, unless they say otherwise. `labels` are the data's present ones. */
export const withRehearsalPoints = (project: Project, labels: Labels, flags: ProtectFlags): ProtectFlags =>
  flags.rehearse && lacksPoints(project, labels) ? { restorePoints: POINT_RETENTION, ...flags } : flags

/** Returns the edits of the file, and the lines of the summary. `labels` are those that the data gets. @throws Exit */
export function rehearseChanges(
  project: Project,
  labels: Labels,
  flags: Pick<ProtectFlags, 'rehearse' | 'restorePoints' | 'size'>,
): { readonly edits: readonly LabelEdit[]; readonly lines: readonly string[] } {
  const wasOn = projectRehearses(project)
  const isOn = flags.rehearse ?? wasOn
  if (isOn && (flags.restorePoints ?? flags.size) !== undefined && lacksPoints(project, labels))
    throw new Exit(1, 'rehearsals need restore points: keep those, or use --no-rehearse')
  return {
    edits: isOn === wasOn ? [] : [{ path: [EXTENSION], label: REHEARSE_KEY, value: isOn ? 'true' : null }],
    lines: isOn ? ['Deploys:  each one that changes an image or a job is first rehearsed on a copy of the data'] : [],
  }
}
