// The lines of the leader's plan. Pure.
import type { ConversionPlan, PlanJson } from '../../common/api/project-plan.js'
import { secondsText } from '../../common/rules/volume-standby.js'
import { humanSize } from '../../common/size.js'
import { nameList } from '../polling.js'

/** The downtime of a move, rounded up from docs/performance.md: at worst, all data is read once more. */
const DOWNTIME_MS = 2000
const DOWNTIME_MS_PER_BYTE = 1500 / 1e9

/** The lines about data, and about what is kept. */
export function planLines({ Takeover, Paths, Restart, Conversions, Kept, Rehearsal }: PlanJson): string[] {
  const volumes = Paths.filter(({ Kind }) => Kind === 'volume')
  const anonymous = (Takeover?.Copies ?? []).filter(({ Volume }) => !volumes.some(({ Source }) => Source === Volume))
  return [
    ...(Takeover
      ? [
          `Takeover from "compose up" on ${Takeover.Hostname}: replace ${Takeover.Containers.join(', ')}, and keep their data`,
        ]
      : []),
    ...volumes.map(({ Path, Message }) => `Data ${Path}: ${Message}`),
    ...anonymous.map(({ Volume, From }) => `Data ${Volume}: copy ${From}`),
    ...Kept.map(({ Message }) => `Keep ${Message}`),
    ...(Restart
      ? [
          `Restart ${nameList(Restart.Services)} to apply ${nameList(Restart.Labels)}`,
          `  Each stops ${Conversions.length > 0 ? 'once, for this and the conversion' : 'as in any update'}, and jobs run again`,
        ]
      : []),
    ...Conversions.flatMap(conversionLines),
    ...(Rehearsal
      ? [
          'Rehearse the new revision on a sealed copy of the data',
          ...(Rehearsal.RestoresData
            ? ['  Then requests are held while all services restart. A failure restores the services and the data']
            : []),
        ]
      : []),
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

export const removalLines = ({ Removals }: PlanJson): string[] => Removals.map(({ Message }) => `Remove ${Message}`)
