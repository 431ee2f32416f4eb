import type { VNode } from 'preact'
import type { RestorePointView } from '../../protocol.js'
import { Empty, Result, Section } from '../components/layout.js'
import { Table } from '../components/table.js'
import { None, Time } from '../components/values.js'
import { capitalized } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import { useEngine } from '../state/use-engine.js'

const FIRST_POINTS = 5

/** The restore points of a volume or group, newest first. */
export function RestorePoints({ cluster, volume }: { cluster: Cluster; volume: string }): VNode {
  const path = `/shoal/volumes/${encodeURIComponent(volume)}/restore-points`
  const points = useEngine<RestorePointView[]>(path, cluster.versions.volumes)
  const title = `Restore points of ${volume}`
  return (
    <Section title={title}>
      <Result of={points}>
        {(all) =>
          all.length === 0 ? (
            <Empty icon="clock" title="No restore points yet" />
          ) : (
            <Table
              label={title}
              rows={all.toSorted((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt))}
              firstRows={FIRST_POINTS}
              keyOf={(point) => point.ID}
              columns={{
                ID: (point) => <span class="mono">{point.ID}</span>,
                Created: (point) => <Time at={point.CreatedAt} />,
                Reason: (point) => capitalized(point.Reason),
                'Data of revision': (point) => point.Revision ?? <None />,
              }}
            />
          )
        }
      </Result>
    </Section>
  )
}
