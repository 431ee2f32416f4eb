// The lines of the leader's plan. Pure.
import type { ConversionPlan, CopyPlan, PlanJson } from '../../common/api/project-plan.js'
import { secondsText } from '../../common/rules/volume-standby.js'
import { humanSize } from '../../common/size.js'
import { nameList } from '../polling.js'
import { safetyLines, verificationLines } from './safety-lines.js'

/** The downtime of a move, rounded up from docs/performance.md: at worst, all data is read once more. */
const DOWNTIME_MS = 2000
const DOWNTIME_MS_PER_BYTE = 1500 / 1e9

/** Returns the lines about data, and about what is kept. */
export function planLines(plan: PlanJson): string[] {
  const { Takeover, Paths, Imports, Restart, Conversions, Kept, CreatedStopped, Started, Copy, Rehearsal } = plan
  const volumes = Paths.filter(({ Kind }) => Kind === 'volume')
  const anonymous = (Takeover?.Copies ?? []).filter(
    ({ Volume }) =>
      !volumes.some(({ Source }) => Source === Volume) && !Imports.some((other) => other.Volume === Volume),
  )
  return [
    ...(Takeover
      ? [
          `Takeover from "compose up" on ${Takeover.Hostname}: replace ${Takeover.Containers.join(', ')}, and keep their data`,
        ]
      : []),
    ...(Copy
      ? copyLines(
          Copy,
          volumes.map(({ Source }) => Source),
        )
      : []),
    ...volumes.flatMap(({ Path, Action, Message }) => (Copy && Action === 'keep' ? [] : `Data ${Path}: ${Message}`)),
    ...(Copy ? [] : Imports.map(({ Path, Message }) => `Data ${Path}: ${Message}`)),
    ...anonymous.map(({ Volume, From }) => `Data ${Volume}: copy ${From}`),
    ...Kept.map(({ Message }) => `Keep ${Message}`),
    ...(CreatedStopped.length > 0
      ? [`Leave ${nameList(CreatedStopped)} stopped, until a deploy without --no-start`]
      : []),
    ...(Started.length > 0 ? [`Start ${nameList(Started)}, which --no-start has left stopped`] : []),
    ...(Restart
      ? [
          `Restart ${nameList(Restart.Services)} to apply ${nameList(Restart.Labels)}`,
          `  Each stops ${Conversions.length > 0 && !Rehearsal ? 'once, for this and the conversion' : 'as in any update'}`,
        ]
      : []),
    ...Conversions.flatMap(conversionLines),
    ...methodLines(plan),
    ...(Rehearsal ? rehearsalLines(Rehearsal, plan.Phases.includes('rehearse')) : []),
    ...(plan.NotRehearsed ? [`Deploy without a rehearsal, since ${plan.NotRehearsed}`] : []),
    ...(plan.VerificationNotes ?? []),
    ...updateSafetyLines(plan),
  ]
}

/** Returns the line that names the method of the deploy, and what has decided it. */
function methodLines({ Method, Rehearsal, Phases }: PlanJson): string[] {
  const since = Method ? `, since ${Method.Cause}` : ''
  if (!Rehearsal) return Method ? [`Deploy as a rolling update${since}`] : []
  if (!Phases.includes('rehearse')) return [`Update production without a rehearsal on a copy, but with an undo${since}`]
  return [
    `Rehearse the new revision on a sealed copy of the data${since}`,
    ...(Method?.RollingCause ? [`  Then deploy it as a rolling update, since ${Method.RollingCause}`] : []),
  ]
}

const rehearsalLines = (
  {
    RestoresData,
    ClosesPorts,
    DeferredServices = [],
    KeptServices = [],
    LateServices = [],
  }: NonNullable<PlanJson['Rehearsal']>,
  hasCopy: boolean,
): string[] => [
  ...(RestoresData
    ? [
        `  ${hasCopy ? 'Then requests' : 'Requests'} are held while the services restart. A failure restores the services and the data`,
      ]
    : []),
  ...(KeptServices.length > 0 ? [`  Keep ${nameList(KeptServices)} running, unless the update is undone`] : []),
  ...(LateServices.length > 0
    ? [`  Start ${nameList(LateServices)} when the stack opens. A failure after that rolls back only the services`]
    : []),
  ...(ClosesPorts ? ['  Published ports accept no connections meanwhile'] : []),
  ...DeferredServices.map(
    (name) => `  ${name} connects to the outside, so it is not rehearsed, and starts only after the checks`,
  ),
]

/**
 * Returns the lines that say how updates are protected. A rehearsed deploy has warnings for the data that it would not
 * restore, so its lines do not repeat those.
 */
function updateSafetyLines({ UpdateSafety, Rehearsal, Method }: PlanJson): string[] {
  if (!UpdateSafety || (Method?.Name === 'rolling' && UpdateSafety.RestoresData)) return []
  if (!Rehearsal) return safetyLines(UpdateSafety)
  const Gaps = UpdateSafety.Gaps.filter(({ Kind }) => Kind !== 'restore' && Kind !== 'volume')
  return verificationLines({ ...UpdateSafety, Gaps })
}

/**
 * Returns the lines that describe a sealed copy's data. `paths` are the volumes of writable paths, which have lines of
 * their own.
 */
function copyLines(
  { Source, Volume, Hostname, PointCreatedAt, EmptyVolumes }: CopyPlan,
  paths: readonly string[],
): string[] {
  const point = PointCreatedAt ? `its restore point of ${PointCreatedAt}` : 'a new restore point'
  return [
    ...(Volume ? [`Copy ${Volume} to ${Hostname}, from ${point}`] : []),
    ...EmptyVolumes.flatMap((name) =>
      paths.includes(name) ? [] : `Data ${name}: starts empty, since no restore point of ${Source} has it`,
    ),
  ]
}

function conversionLines({ Message, DataBytes }: ConversionPlan): string[] {
  const downtime =
    DataBytes === null ? 'the last changes' : `about ${secondsText(DOWNTIME_MS + DataBytes * DOWNTIME_MS_PER_BYTE)}`
  return [
    `Convert ${Message}`,
    `  ${DataBytes === null ? 'The data' : humanSize(DataBytes, 3)} is copied while the services run. Then those that mount it stop for ${downtime}, plus their own time to stop and start`,
  ]
}
