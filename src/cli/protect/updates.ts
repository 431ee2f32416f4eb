// Translates `shoal protect --updates` and `--min-age` into keys of x-shoal. Pure.
import {
  DEFAULT_MIN_AGE,
  MIN_AGE_KEY,
  parseMinAge,
  parseUpdates,
  UPDATES_KEY,
  updatesText,
} from '../../common/rules/image-updates.js'
import type { Labels } from '../../common/rules/labels.js'
import { pointRetentionMs } from '../../common/rules/restore-points.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { checkFlag } from '../deploy/check-flag.js'
import { isProjectData } from '../deploy/data-group.js'
import { projectUpdates } from '../deploy/image-updates.js'
import { EXTENSION } from '../deploy/path-settings.js'
import type { ProtectFlags } from './changes.js'
import type { LabelEdit } from './shoal-file.js'

/** Returns the edits of the file, and the lines of the summary. `labels` are those that the data gets. @throws Exit */
export function updateChanges(
  project: Project,
  labels: Labels,
  flags: Pick<ProtectFlags, 'updates' | 'minAge'>,
): { readonly edits: readonly LabelEdit[]; readonly lines: readonly string[] } {
  const settings = (project.extensions[EXTENSION] ?? {}) as Record<string, unknown>
  // A mistake in the file is reported with its line.
  if (flags.updates === undefined && flags.minAge === undefined) projectUpdates(project)
  const updates = updatesText(flags.updates?.toLowerCase() ?? settings[UPDATES_KEY])
  const schedule =
    updates === 'none' ? '' : checkFlag('--updates', flags.updates ?? updates, () => parseUpdates(updates))
  if (flags.minAge !== undefined) {
    if (schedule === '') throw new Exit(1, '--min-age needs a schedule: add one, such as --updates weekly')
    checkFlag('--min-age', flags.minAge, () => parseMinAge(flags.minAge))
  }
  if (schedule !== '' && !pointRetentionMs(labels) && Object.values(project.volumes).some(isProjectData))
    throw new Exit(1, 'scheduled updates need restore points: add --restore-points 1d, or use --updates notify')
  const minAge = schedule === '' ? null : (flags.minAge?.trim() ?? settings[MIN_AGE_KEY]?.toString() ?? DEFAULT_MIN_AGE)
  const wanted = { [UPDATES_KEY]: updates === 'none' ? null : updates, [MIN_AGE_KEY]: minAge }
  const edits = Object.entries(wanted)
    .filter(
      ([key, value]) => (flags.updates ?? flags.minAge) !== undefined && value !== (settings[key]?.toString() ?? null),
    )
    .map(([label, value]) => ({ path: [EXTENSION], label, value }))
  const text = schedule
    ? `"${schedule}" UTC, after a rehearsal, to images that have been known for ${minAge}`
    : 'newer images are announced, and deployed only with --pull'
  return { edits, lines: updates === 'none' ? [] : [`Updates:  ${text}`] }
}
