import type { VNode } from 'preact'
import type { ServiceView, TaskView } from '../../protocol.js'
import { ServiceActions } from '../actions/service-actions.js'
import { Changes, NetworkTags } from '../components/changes.js'
import { Tabs } from '../components/controls.js'
import { Facts, NotFound, Page, Section } from '../components/layout.js'
import { Badge, labelTags, Meter, Tags, Time } from '../components/values.js'
import { capitalized, counted } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import { href } from '../state/route.js'
import { type ServiceStatus, serviceStatus } from '../state/status.js'
import { Explain } from './explain.js'
import { LogViewer } from './log-viewer.js'
import { Problems, problemsOf } from './problems.js'
import { ServiceRevisions } from './revisions.js'
import { TaskTable } from './task-table.js'
import { Usage } from './usage.js'

/** @param props.reference an ID or a name */
export function ServicePage({ cluster, reference, tab }: { cluster: Cluster; reference: string; tab: string }): VNode {
  const service = cluster.services.get(reference) ?? [...cluster.services.values()].find((s) => s.name === reference)
  if (!service) return <NotFound what="service" />
  const tasks = [...cluster.tasks.values()].filter((task) => task.serviceId === service.id)
  const status = serviceStatus(service, tasks, cluster.problems)
  const current = tab === 'logs' ? 'Logs' : tab === 'explain' ? 'Explain' : 'Summary'
  return (
    <Page
      title={service.name}
      parents={serviceParents(service)}
      badge={<Badge status={status} />}
      summary={`${capitalized(service.mode.replace('-', ' '))} · ${status.running} of ${counted(status.desired, 'task')} running`}
      actions={<ServiceActions service={service} />}
    >
      <Tabs
        current={current}
        tabs={[
          ['Summary', href('services', reference)],
          ['Logs', href('services', reference, 'logs')],
          ['Explain', href('services', reference, 'explain')],
        ]}
      />
      {current === 'Summary' && <Summary cluster={cluster} service={service} status={status} tasks={tasks} />}
      {current === 'Logs' && <LogViewer cluster={cluster} serviceId={service.id} />}
      {current === 'Explain' && <Explain serviceId={service.id} tasks={tasks} />}
    </Page>
  )
}

export const serviceParents = ({ stack }: ServiceView): (readonly [string, string])[] => [
  ['Services', href('services')],
  ...(stack ? [[stack, href('stacks', stack)] as const] : []),
]

interface SummaryProps {
  readonly cluster: Cluster
  readonly service: ServiceView
  readonly status: ServiceStatus
  readonly tasks: readonly TaskView[]
}

function Summary({ cluster, service, status, tasks }: SummaryProps): VNode {
  const { update } = service
  const labels = labelTags(service.labels)
  // The reverse of what a rollback would do.
  const lastChanges = (service.rollback?.changes ?? []).map((c) => ({ ...c, removed: c.added, added: c.removed }))
  return (
    <>
      <Problems problems={problemsOf(cluster, 'service', [service.name])} />
      {status.isRollingOut && (
        <div class="card rollout">
          <p>
            <strong>{capitalized(status.label)}</strong>
            <span class="muted">
              {status.upToDate} of {counted(status.desired, 'task')} up to date · started{' '}
              <Time at={update?.startedMs} />
            </span>
          </p>
          <Meter value={status.upToDate} max={status.desired} tone={status.tone} />
          {status.tone === 'error' && <p class="muted">{capitalized(update?.message ?? '')}</p>}
        </div>
      )}
      <Usage cluster={cluster} of="service" id={service.id} services={[service.id]} />
      <TaskTable cluster={cluster} tasks={tasks} />
      <Section title="Configuration">
        <Facts
          facts={{
            Image: <span class="mono">{service.image}</span>,
            Ports: service.ports.length > 0 && <Tags tags={service.ports} />,
            Volumes: service.mounts.length > 0 && <Tags tags={service.mounts} />,
            Networks: service.networks.length > 0 && <NetworkTags ids={service.networks} />,
            Secrets: service.secrets.length > 0 && <Tags tags={service.secrets} />,
            Configs: service.configs.length > 0 && <Tags tags={service.configs} />,
            Labels: labels.length > 0 && <Tags tags={labels} />,
            'Last update': update && (
              <>
                {capitalized(update.message || update.state)}, <Time at={update.startedMs} />
              </>
            ),
            'Last change': lastChanges.length > 0 && <Changes changes={lastChanges} />,
            ID: <span class="mono">{service.id}</span>,
          }}
        />
      </Section>
      {service.stack && (
        <Section title="History">
          <ServiceRevisions cluster={cluster} service={service} />
        </Section>
      )}
    </>
  )
}
