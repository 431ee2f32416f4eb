import type { VNode } from 'preact'
import { Empty, Result, Section } from '../components/layout.js'
import { lazy } from '../components/lazy.js'
import type { Cluster } from '../state/cluster.js'
import { useEngine } from '../state/use-engine.js'

const UsageCharts = lazy(async () => (await import('./charts.js')).UsageCharts)

/** The answer of `GET /shoal/usage`. */
export interface UsageJson {
  readonly IntervalSeconds: number
  readonly Samples: readonly {
    readonly Time: string
    readonly CPUs: number
    readonly MemoryBytes: number
    readonly ReceivedBytesPerSecond: number
    readonly SentBytesPerSecond: number
  }[]
}

export function Usage({ cluster, of, id }: { cluster: Cluster; of: 'service' | 'node'; id: string }): VNode {
  const usage = useEngine<UsageJson>(`/shoal/usage?${of}=${encodeURIComponent(id)}`, cluster.versions.usage)
  return (
    <Section title="Usage" tools={<span class="muted small">Last hour</span>}>
      <Result of={usage}>
        {(value) =>
          value.Samples.length < 2 ? (
            <Empty icon="events" title="No samples yet">
              The usage of running tasks is measured every {value.IntervalSeconds} seconds.
            </Empty>
          ) : (
            <UsageCharts usage={value} />
          )
        }
      </Result>
    </Section>
  )
}
