import type { VNode } from 'preact'
import type { TimelineJson } from '../../../common/api/timeline.js'
import { ToggleGroup } from '../components/controls.js'
import { Empty, Result, Section } from '../components/layout.js'
import { lazy } from '../components/lazy.js'
import type { Cluster } from '../state/cluster.js'
import { useStore } from '../state/store.js'
import { chartRangeStore, SINCE, TIME_RANGES } from '../state/time-range.js'
import { useEngine } from '../state/use-engine.js'
import type { ChartSubject, Sample } from './metrics.js'

const UsageCharts = lazy(async () => (await import('./charts.js')).UsageCharts)

/** The answer of `GET /shoal/usage`. */
export interface UsageJson {
  readonly IntervalSeconds: number
  readonly Samples: readonly Sample[]
}

interface UsageProps {
  readonly cluster: Cluster
  readonly of: ChartSubject
  readonly id: string
  /** The services whose deploys are marked. By default all. */
  readonly services?: readonly string[]
  /** Whether the last sample says nothing about the present, as on a node that is down. */
  readonly isOutdated?: boolean
}

export function Usage({ cluster, of, id, services, isOutdated = false }: UsageProps): VNode {
  const range = useStore(chartRangeStore)
  const since = SINCE[range]
  // Longer ranges have a new sample only once a minute, or less often.
  const version = range === '1 hour' ? cluster.versions.usage : Math.floor(cluster.versions.usage / 4)
  const usage = useEngine<UsageJson>(`/shoal/usage?${new URLSearchParams({ [of]: id, since })}`, version)
  const query = new URLSearchParams({ kind: 'deploy', since, ...(services && { service: services.join() }) })
  const deploys = useEngine<TimelineJson>(`/shoal/timeline?${query}`, version).value?.Entries.filter(
    (e) => e.Subject.Type === 'service',
  )
  const tools = (
    <ToggleGroup
      label="Time range"
      options={TIME_RANGES}
      value={range}
      onChange={(next) => chartRangeStore.set(next)}
    />
  )
  return (
    <Section title={of === 'domain' ? 'Traffic' : 'Usage'} tools={tools}>
      <Result of={usage}>
        {(value) =>
          value.Samples.length < 2 ? (
            <Empty icon="events" title="No samples yet">
              This range has a sample every {value.IntervalSeconds} seconds.
            </Empty>
          ) : (
            <UsageCharts of={of} usage={value} deploys={deploys ?? []} isOutdated={isOutdated} />
          )
        }
      </Result>
    </Section>
  )
}
