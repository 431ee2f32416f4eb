import type { VNode } from 'preact'
import { goDuration } from '../../../common/duration.js'
import type { FailoverJson, StandbyJson, StandbyState } from '../../../common/volume-standby.js'
import { Empty, Page, Result } from '../components/layout.js'
import { Table } from '../components/table.js'
import { Badge, Link, Meter, None, ServiceLinks, Time } from '../components/values.js'
import { bytesText, capitalized } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import type { Tone } from '../state/status.js'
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
  /** Both are missing in the response of an older manager. */
  readonly Standby?: StandbyJson | null
  readonly LastFailover?: FailoverJson | null
}

const STANDBY_TONES: Readonly<Record<StandbyState, Tone>> = {
  copying: 'progress',
  ready: 'ok',
  behind: 'warning',
  down: 'warning',
}

export function VolumesPage({ cluster }: { cluster: Cluster }): VNode {
  // The age of a standby changes without an event, so the list is also read as often as the usage.
  const version = cluster.versions.volumes + cluster.versions.usage
  const volumes = useEngine<{ Volumes: Volume[] }>('/shoal/volumes', version)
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
                ...(Volumes.some((volume) => volume.Standby) && { Standby: standbyCell }),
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

const statusCell = ({ Status, Move, LastMove, LastFailover }: Volume): VNode => (
  <>
    {Status === 'ready' ? <Badge status={{ tone: 'ok', label: Status }} /> : capitalized(Status)}
    {Move?.Progress && (
      <span class="task-meter muted small">
        <Meter value={Move.Progress.ReceivedBytes} max={Move.Progress.TotalBytes} tone="progress" />
        {bytesText(Move.Progress.ReceivedBytes)} of {bytesText(Move.Progress.TotalBytes)}
      </span>
    )}
    {!Move && LastMove?.Error && <span class="detail muted">The last move failed: {LastMove.Error}</span>}
    {LastFailover && (
      <span class="detail muted">
        Failed over from <bdi>{LastFailover.From}</bdi> <Time at={LastFailover.Time} />: {lossText(LastFailover)}
      </span>
    )}
  </>
)

const secondsText = (seconds: number): string => goDuration(Math.ceil(seconds) * 1e9)

const lossText = ({ MaxLossSeconds }: FailoverJson): string =>
  MaxLossSeconds === null
    ? 'no bound on the loss is known'
    : `at most ${secondsText(MaxLossSeconds)} of writes were lost`

function standbyCell({ Standby }: Volume): VNode {
  if (!Standby) return <None />
  const { NodeID, Hostname, State, AgeSeconds, Armed } = Standby
  return (
    <>
      <span class="inline-list">
        <Link to={['nodes', NodeID]}>{Hostname}</Link>
        <Badge status={{ tone: STANDBY_TONES[State], label: State }} />
      </span>
      <span class="detail muted">
        {AgeSeconds !== null && `${secondsText(AgeSeconds)} behind, `}
        {Armed ? 'automatic failover is armed' : 'no automatic failover'}
      </span>
      {Standby.Error && <span class="detail muted">{capitalized(Standby.Error)}</span>}
    </>
  )
}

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
