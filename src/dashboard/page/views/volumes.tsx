import type { VNode } from 'preact'
import { Empty, Page, Result } from '../components/layout.js'
import { Table } from '../components/table.js'
import { Badge, Link, Meter, None, ServiceLinks, Time } from '../components/values.js'
import { bytesText, capitalized } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import { useEngine } from '../state/use-engine.js'

interface NodeName {
  readonly NodeID: string
  readonly Hostname: string
}

interface Volume {
  readonly Name: string
  readonly Status: string
  readonly Home: NodeName | null
  readonly Services: readonly string[]
  readonly LastBackup: string | null
  readonly Copies: readonly (NodeName & { readonly State: string })[]
  readonly Move: { readonly Progress: { readonly ReceivedBytes: number; readonly TotalBytes: number } | null } | null
  readonly LastMove: { readonly Error: string } | null
}

export function VolumesPage({ cluster }: { cluster: Cluster }): VNode {
  const volumes = useEngine<{ Volumes: Volume[] }>('/shoal/volumes', cluster.versions.volumes)
  return (
    <Page title="Volumes" summary="The volumes of all nodes">
      <Result of={volumes}>
        {({ Volumes }) =>
          Volumes.length === 0 ? (
            <Empty icon="volume" title="No volumes yet">
              A volume appears here when a service mounts it.
            </Empty>
          ) : (
            <Table
              label="Volumes"
              rows={Volumes}
              keyOf={(volume) => volume.Name}
              columns={{
                Name: (volume) => <strong>{volume.Name}</strong>,
                Status: statusCell,
                Node: nodesCell,
                'Used by': (volume) => <ServiceLinks names={volume.Services} />,
                'Last backup': (volume) => <Time at={volume.LastBackup} />,
              }}
            />
          )
        }
      </Result>
    </Page>
  )
}

const statusCell = ({ Status, Move, LastMove }: Volume): VNode => (
  <>
    {Status === 'ready' ? <Badge status={{ tone: 'ok', label: Status }} /> : capitalized(Status)}
    {Move?.Progress && (
      <span class="task-meter muted small">
        <Meter value={Move.Progress.ReceivedBytes} max={Move.Progress.TotalBytes} tone="progress" />
        {bytesText(Move.Progress.ReceivedBytes)} of {bytesText(Move.Progress.TotalBytes)}
      </span>
    )}
    {!Move && LastMove?.Error && <span class="detail muted">The last move failed: {LastMove.Error}</span>}
  </>
)

function nodesCell({ Home, Copies }: Volume): VNode {
  const nodes = Home ? [Home] : Copies.filter((copy) => copy.State === 'active')
  return (
    <span class="inline-list">
      {nodes.length === 0 && <None />}
      {nodes.map(({ NodeID, Hostname }) => (
        <Link key={NodeID} to={['nodes', NodeID]}>
          {Hostname}
        </Link>
      ))}
    </span>
  )
}
