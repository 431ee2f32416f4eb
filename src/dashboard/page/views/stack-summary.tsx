// The summary of a stack, which is a project's card in the overview and the top of a stack's page.
import type { ComponentChildren, VNode } from 'preact'
import type { ClusterVolumeJson } from '../../../common/api/cluster-volume.js'
import { type Forecast, impactText, OUTCOMES } from '../../../common/api/forecast.js'
import type { ImageUpdateJson } from '../../../common/api/status.js'
import { someOf } from '../../../common/list-of.js'
import type { DeploymentView } from '../../protocol.js'
import { Badge, Link, Prose, Time } from '../components/values.js'
import { capitalized, counted } from '../format.js'
import { failedVerification, type Job } from '../state/backups.js'
import type { Cluster } from '../state/cluster.js'
import { incidentsOf } from '../state/incidents.js'
import { type Status, serviceStatus } from '../state/status.js'
import type { Loaded } from '../state/use-engine.js'
import type { Stack } from '../state/use-stack.js'
import { DEPLOYMENT_STATUSES, DeploymentSummary, isInProgress } from './deployment.js'
import { DomainBadge } from './domains.js'
import { OUTCOME_TONES } from './what-if.js'

/** How many images, domains or hosts a list has before the rest is only counted. */
const LISTED_MAX = 5

/** Returns the status of a stack as a whole: that of a running deploy, or else of its problems and services. */
export function stackStatus(cluster: Cluster, { services, problems, deployments }: Stack): Status {
  const last = deployments.value?.at(-1)
  if (last && isInProgress(last)) return DEPLOYMENT_STATUSES[last.State]
  const isCritical = problems.some(({ severity }) => severity === 'critical')
  if (problems.length > 0)
    return { tone: isCritical ? 'error' : 'warning', label: counted(incidentsOf(problems).length, 'problem') }
  const tasks = Map.groupBy(cluster.tasks.values(), (task) => task.serviceId)
  const statuses = services.map((service) => serviceStatus(service, tasks.get(service.id) ?? []))
  const worst = ['error', 'warning', 'progress', 'ok'].flatMap((tone) => statuses.find((s) => s.tone === tone) ?? [])
  return worst[0] ?? statuses[0]!
}

export function StackSummary({ stack }: { stack: Stack }): VNode {
  const { name, domains, revisions, deployments, volumes, backupJobs, forecast } = stack
  return (
    <dl class="stack-summary">
      <Fact title="Domains" of={domains}>
        {(all) => (
          <List items={all} empty="None">
            {(domain) => (
              <span class="inline-list">
                <Link to={['domains', domain.Name]}>{domain.Name}</Link>
                <DomainBadge domain={domain} />
              </span>
            )}
          </List>
        )}
      </Fact>
      <Fact title="Last deploy" of={deployments}>
        {(all) => (all.length > 0 ? <LastDeploy deployment={all.at(-1)!} /> : <span class="muted">None recorded</span>)}
      </Fact>
      <Fact title="Revision" of={revisions}>
        {(all) => {
          const { Revision, CreatedAt, Commit, Outcome } = all.at(-1) ?? {}
          return (
            <>
              {Revision && (
                <p class="inline-list">
                  <strong>{Revision}</strong>
                  {Outcome === 'failed' && <Badge status={{ tone: 'error', label: Outcome }} />}
                  {Commit && <code class="tag">{Commit}</code>}
                  <span class="muted">
                    <Time at={CreatedAt} />
                  </span>
                </p>
              )}
              <Images stack={stack} />
            </>
          )
        }}
      </Fact>
      <Fact title="Last backup" of={backupJobs.value ? volumes : { ...backupJobs, value: null }}>
        {(all) => (
          <List items={all} empty="No volumes">
            {(volume) => <Backup volume={volume} jobs={backupJobs.value ?? []} isNamed={all.length > 1} />}
          </List>
        )}
      </Fact>
      <Fact title="If a host fails" of={forecast}>
        {(value) => <HostFailures forecast={value} stack={name} />}
      </Fact>
    </dl>
  )
}

/** One entry of the summary. A failed read replaces the last value, which may no longer be true. */
function Fact<T>(props: { title: string; of: Loaded<T>; children: (value: T) => ComponentChildren }): VNode {
  const { value, error } = props.of
  return (
    <div data-title={props.title}>
      <dt>{props.title}</dt>
      <dd>
        {error ? (
          <span class="muted">Unknown: {error}</span>
        ) : value === null ? (
          <span class="muted">Loading…</span>
        ) : (
          props.children(value)
        )}
      </dd>
    </div>
  )
}

function List<T>(props: { items: readonly T[]; empty?: string; children: (item: T) => ComponentChildren }): VNode {
  const { items, empty } = props
  return (
    <>
      {items.length === 0 && empty && <span class="muted">{empty}</span>}
      {items.slice(0, LISTED_MAX).map((item, i) => (
        <div key={i}>{props.children(item)}</div>
      ))}
      {items.length > LISTED_MAX && <span class="muted small">and {items.length - LISTED_MAX} more</span>}
    </>
  )
}

function LastDeploy({ deployment }: { deployment: DeploymentView }): VNode {
  const { Error: error, Verdict, Phases, State } = deployment
  const progress = isInProgress(deployment) && Phases.find((phase) => phase.State === 'running')?.Message.at(-1)
  const lines = [DEPLOYMENT_STATUSES[State].tone !== 'neutral' && error[0], progress, Verdict]
  return (
    <div>
      <DeploymentSummary deployment={deployment} />
      {lines.map(
        (text) =>
          text && (
            <span key={text} class="detail muted">
              <Prose text={text} />
            </span>
          ),
      )}
    </div>
  )
}

function Backup({
  volume,
  jobs,
  isNamed,
}: {
  volume: ClusterVolumeJson
  jobs: readonly Job[]
  isNamed: boolean
}): VNode {
  const job = jobs.find(({ Volume }) => Volume === volume.Name)
  const lastError = job?.Error ?? job?.Runs.findLast((run) => run.Kind === 'backup' && run.Result !== 'running')?.Error
  const verified = job?.Verification?.LastVerified
  return (
    <>
      <span class="inline-list">
        {isNamed && <bdi class="muted">{volume.Name}</bdi>}
        {lastError && <Badge status={{ tone: 'error', label: 'last run failed' }} />}
        {volume.LastBackup ? (
          <Time at={volume.LastBackup} />
        ) : (
          <Badge status={{ tone: 'warning', label: job?.Schedule ? 'none yet' : 'not backed up' }} />
        )}
      </span>
      {job && failedVerification(job) ? (
        <span class="detail">
          <Badge status={{ tone: 'error', label: 'verification failed' }} />
        </span>
      ) : (
        volume.LastBackup && (
          <span class="detail muted">
            {verified ? (
              <>
                Verified <Time at={verified} />
              </>
            ) : (
              'Not verified yet'
            )}
          </span>
        )
      )}
    </>
  )
}

/** The image of each service. Those with a newer image come first. */
function Images({ stack: { name, services, status } }: { stack: Stack }): VNode {
  const updateOf = (service: string): ImageUpdateJson | undefined =>
    status.value?.ImageUpdates.find(({ Service }) => Service === service)
  return (
    <List items={services.toSorted((a, b) => Number(!updateOf(a.name)) - Number(!updateOf(b.name)))}>
      {(service) => {
        const { Newer, Error: error } = updateOf(service.name) ?? {}
        return (
          <span class="inline-list image">
            <Link to={['services', service.id]}>{service.name.replace(`${name}_`, '')}</Link>
            <span class="mono muted">{service.image}</span>
            {Newer && (
              <span class="small">
                <Badge status={{ tone: 'warning', label: 'newer image' }} /> first seen <Time at={Newer.FirstSeen} />
                {Newer.Skipped && ', deployed only with --pull'}
              </span>
            )}
            {error && <span class="small muted">The last check for a newer image has failed: {error}</span>}
          </span>
        )
      }}
    </List>
  )
}

/** The forecast for the stack, the worst first. Hosts whose failures have the same result share an entry. */
function HostFailures({ forecast, stack }: { forecast: Forecast; stack: string }): VNode {
  const impacts = forecast.Failures.flatMap(({ Nodes, Stacks }) =>
    Stacks.filter(({ Type, Name }) => Type === 'stack' && Name === stack).map((impact) => ({
      ...impact,
      host: Nodes[0]!.Hostname,
    })),
  ).sort(
    (a, b) =>
      OUTCOMES.indexOf(b.Outcome) - OUTCOMES.indexOf(a.Outcome) || (b.DowntimeSeconds ?? 0) - (a.DowntimeSeconds ?? 0),
  )
  // This outcome is the state before the failure.
  if (impacts.some(({ Outcome }) => Outcome === 'not serving'))
    return <span class="muted">No forecast while a service is down</span>
  return (
    <List items={[...Map.groupBy(impacts, impactText)]} empty="No service runs">
      {([text, group]) => {
        const [outcome, loss] = text.split('; ')
        return (
          <>
            <span class="inline-list">
              <bdi>
                {someOf(
                  group.map(({ host }) => host),
                  LISTED_MAX,
                )}
              </bdi>
              <Badge status={{ tone: OUTCOME_TONES[group[0]!.Outcome], label: outcome! }} />
            </span>
            {loss && <span class="detail muted">{capitalized(loss)}</span>}
          </>
        )
      }}
    </List>
  )
}
