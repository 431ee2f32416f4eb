import type { VNode } from 'preact'
import type { ClusterVolumeJson } from '../../../common/api/cluster-volume.js'
import { otherCopies } from '../../../common/api/other-copies.js'
import type { FileSystemJson } from '../../../common/api/volume.js'
import { goDuration } from '../../../common/duration.js'
import { pastLossText } from '../../../common/rules/loss-text.js'
import { isAutomatic, type ProtectionCondition } from '../../../common/rules/volume-protection.js'
import type { StandbyState } from '../../../common/rules/volume-standby.js'
import { Empty, Page, Result } from '../components/layout.js'
import { Table } from '../components/table.js'
import { Badge, Link, Meter, None, ServiceLinks, Time } from '../components/values.js'
import { bytesText, capitalized } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import { statusOfLostNode, type Tone } from '../state/status.js'
import { useVolumes, withGroups } from '../state/volumes.js'

const PROTECTION_TONES: Readonly<Record<ProtectionCondition, Tone>> = {
  protected: 'ok',
  manual: 'neutral',
  'backup only': 'neutral',
  unprotected: 'neutral',
  'failing over': 'progress',
  'needs an operator': 'error',
}

const STANDBY_TONES: Readonly<Record<StandbyState, Tone>> = {
  copying: 'progress',
  ready: 'ok',
  behind: 'warning',
  down: 'warning',
}

export function VolumesPage({ cluster }: { cluster: Cluster }): VNode {
  const volumes = useVolumes(cluster)
  return (
    <Page title="Volumes" summary="The volumes of all nodes">
      <Result of={volumes}>
        {({ Volumes }) =>
          Volumes.length === 0 ? (
            <Empty icon="volume" title="No volumes yet">
              A volume appears here when a service mounts it.
            </Empty>
          ) : (
            <VolumeTable cluster={cluster} volumes={withGroups(Volumes)} />
          )
        }
      </Result>
    </Page>
  )
}

export const VolumeTable = ({
  cluster,
  volumes,
}: {
  cluster: Cluster
  volumes: readonly ClusterVolumeJson[]
}): VNode => (
  <Table
    label="Volumes"
    rows={volumes}
    keyOf={(volume) => volume.Name}
    columns={{
      Name: nameCell,
      ...(volumes.some((volume) => volume.Protection) && { Protection: protectionCell }),
      Status: (volume) => statusCell(volume, cluster),
      ...(volumes.some(fileSystemOf) && { Usage: usageCell }),
      Node: nodesCell,
      ...(volumes.some((volume) => volume.Standby) && { Standby: standbyCell }),
      'Used by': (volume) => <ServiceLinks names={volume.Services} />,
      'Last backup': (volume) => <Time at={volume.LastBackup} />,
    }}
  />
)

const Name = ({ name }: { name: string }): VNode => <bdi class="volume-name">{name}</bdi>

const nameCell = (volume: ClusterVolumeJson): VNode => (
  <>
    <strong>
      <Name name={volume.Name} />
    </strong>
    {volume.Members?.map((member) => (
      <span key={member} class="detail muted">
        <Name name={member} />
      </span>
    ))}
  </>
)

function protectionCell({ Protection }: ClusterVolumeJson): VNode {
  if (!Protection) return <None />
  const { Condition, Reason, Since, Lost } = Protection
  return (
    <>
      <span class="inline-list">
        <Badge status={{ tone: Lost ? 'error' : PROTECTION_TONES[Condition], label: Condition }} />
        {Since && (
          <span class="muted small">
            <Time at={Since} />
          </span>
        )}
      </span>
      <span class="detail muted">{capitalized(Reason)}</span>
    </>
  )
}

const fileSystemOf = ({ Home, Copies }: ClusterVolumeJson): FileSystemJson | undefined =>
  Copies.find((copy) => copy.FileSystem && (Home === null || copy.NodeID === Home.NodeID))?.FileSystem

function usageCell(volume: ClusterVolumeJson): VNode {
  const fileSystem = fileSystemOf(volume)
  if (!fileSystem) return <None />
  const { Size, Used, Available } = fileSystem
  if (fileSystem.Error) return <Badge status={{ tone: 'error', label: 'failed' }} />
  const percent = Math.floor((100 * Used) / Math.max(1, Used + Available))
  return (
    <>
      <span class="task-meter">
        <Meter value={percent} max={100} tone={percent >= 80 ? 'warning' : 'ok'} />
        {percent}%
      </span>
      <span class="detail muted volume-size">
        {bytesText(Used)} of {bytesText(Size)}
      </span>
    </>
  )
}

const statusCell = ({ Status, Move, LastMove, LastFailover, Home }: ClusterVolumeJson, { nodes }: Cluster): VNode => (
  <>
    {Status === 'ready' ? (
      <Badge status={statusOfLostNode(nodes.get(Home?.NodeID ?? '')) ?? { tone: 'ok', label: Status }} />
    ) : (
      capitalized(Status)
    )}
    {Move?.Progress && (
      <span class="task-meter muted small">
        <Meter value={Move.Progress.ReceivedBytes} max={Move.Progress.TotalBytes} tone="progress" />
        {bytesText(Move.Progress.ReceivedBytes)} of {bytesText(Move.Progress.TotalBytes)}
      </span>
    )}
    {!Move && LastMove?.Error && <span class="detail muted">The last move failed: {LastMove.Error}</span>}
    {LastFailover && (
      <span class="detail muted">
        Failed over from <bdi>{LastFailover.From}</bdi> <Time at={LastFailover.Time} />: {pastLossText(LastFailover)}
      </span>
    )}
  </>
)

const secondsText = (seconds: number): string => goDuration(Math.ceil(seconds) * 1e9)

function standbyCell({ Standby, Protection }: ClusterVolumeJson): VNode {
  if (!Standby) return <None />
  const { NodeID, Hostname, State, AgeSeconds } = Standby
  return (
    <>
      <span class="inline-list">
        <Link to={['nodes', NodeID]}>{Hostname}</Link>
        <Badge status={{ tone: STANDBY_TONES[State], label: State }} />
      </span>
      <span class="detail muted">
        {AgeSeconds !== null && `${secondsText(AgeSeconds)} behind, `}
        {isAutomatic(Standby, Protection) ? 'automatic failover is armed' : 'no automatic failover'}
      </span>
      {Standby.Lossless !== undefined && (
        <span class="detail muted">{Standby.Lossless ? 'lossless' : `not lossless: ${Standby.LosslessError}`}</span>
      )}
      {Standby.Error && !Protection?.Reason.includes(Standby.Error) && (
        <span class="detail muted">{capitalized(Standby.Error)}</span>
      )}
    </>
  )
}

function nodesCell(volume: ClusterVolumeJson): VNode {
  const { Home, Copies } = volume
  // Without a home, the links name the active copies.
  const others = otherCopies(Home ? volume : { ...volume, Copies: Copies.filter((copy) => copy.State !== 'active') })
  const nodes = Home ? [Home] : Copies.filter((copy) => copy.State === 'active')
  return (
    <>
      <span class="inline-list">
        {nodes.length === 0 && <None />}
        {nodes.map(({ NodeID, Hostname }) => (
          <Link key={NodeID} to={['nodes', NodeID]}>
            {Hostname}
          </Link>
        ))}
      </span>
      {others.map((text) => (
        <span key={text} class="detail muted">
          {capitalized(text)}
        </span>
      ))}
    </>
  )
}
