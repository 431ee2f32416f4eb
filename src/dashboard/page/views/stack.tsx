import type { VNode } from 'preact'
import { Empty, NotFound, Page, Result, Section } from '../components/layout.js'
import { Table } from '../components/table.js'
import { Time } from '../components/values.js'
import { counted } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import { href } from '../state/route.js'
import { useEngine } from '../state/use-engine.js'
import { Problems, problemsOf } from './problems.js'
import { ServiceTable, serviceRows } from './services.js'

interface Revision {
  readonly Revision: number
  readonly CreatedAt: string
  readonly Description: string
  readonly Services: readonly unknown[]
}

export function StackPage({ cluster, name }: { cluster: Cluster; name: string }): VNode {
  const rows = serviceRows(cluster).filter(({ service }) => service.stack === name)
  if (rows.length === 0) return <NotFound what="stack" />
  const names = rows.map(({ service }) => service.name)
  const running = rows.reduce((sum, { status }) => sum + status.running, 0)
  return (
    <Page
      title={name}
      parents={[['Services', href('services')]]}
      summary={`Stack · ${counted(rows.length, 'service')} · ${counted(running, 'task')} running`}
    >
      <Problems problems={problemsOf(cluster, 'service', names)} />
      <Section title="Services">
        <ServiceTable rows={rows} />
      </Section>
      <Section title="History">
        <History cluster={cluster} name={name} />
      </Section>
    </Page>
  )
}

function History({ cluster, name }: { cluster: Cluster; name: string }): VNode {
  const revisions = useEngine<Revision[]>(`/shoal/stacks/${encodeURIComponent(name)}/revisions`, cluster.services)
  return (
    <Result of={revisions}>
      {(rows) =>
        rows.length === 0 ? (
          <Empty icon="clock" title="No revisions yet" />
        ) : (
          <Table
            label="Revisions"
            rows={rows.toReversed()}
            keyOf={(r) => String(r.Revision)}
            columns={{
              Revision: (r) => <strong>{r.Revision}</strong>,
              Description: (r) => r.Description || 'update',
              Services: (r) => r.Services.length,
              Created: (r) => <Time at={r.CreatedAt} />,
            }}
          />
        )
      }
    </Result>
  )
}
