// The deployments of a stack: their states, and the progress of one that is running.
import type { VNode } from 'preact'
import type { StepJson } from '../../../common/api/deployment.js'
import type { PhaseJson, PhaseName } from '../../../common/api/project-plan.js'
import type { DeploymentView } from '../../protocol.js'
import { Result, Section } from '../components/layout.js'
import { Badge, Link, Time } from '../components/values.js'
import { capitalized } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import type { Status, Tone } from '../state/status.js'
import { useEngine } from '../state/use-engine.js'
import { stackPath } from '../state/use-stack.js'

export const DEPLOYMENT_STATUSES: Readonly<Record<DeploymentView['State'], Status>> = {
  running: { tone: 'progress', label: 'deploying' },
  rolling_back: { tone: 'warning', label: 'rolling back' },
  succeeded: { tone: 'ok', label: 'succeeded' },
  failed: { tone: 'error', label: 'failed' },
  rolled_back: { tone: 'error', label: 'failed, rolled back' },
  rollback_failed: { tone: 'error', label: 'rollback failed' },
  superseded: { tone: 'neutral', label: 'superseded' },
  cancelled: { tone: 'neutral', label: 'cancelled' },
}

const PHASE_TITLES: Readonly<Record<PhaseName, string>> = {
  rehearse: 'Rehearse on a copy',
  stop: 'Stop the services',
  check: 'Check the release',
  release: 'Release the requests',
  monitor: 'Monitor the release',
  restore: 'Restore the data',
  copy: 'Copy the data',
  takeover: 'Take over the containers',
  convert: 'Convert the volumes',
  import: 'Import host paths',
  services: 'Update the services',
  cleanup: 'Remove the old containers',
  standby: 'Set up the standby',
  images: 'Copy the images',
  undo: 'Undo the takeover',
  domains: 'Serve the domains',
}

const STEP_TONES: Readonly<Record<PhaseJson['State'] | StepJson['State'], Tone>> = {
  pending: 'neutral',
  skipped: 'neutral',
  running: 'progress',
  releasing: 'progress',
  applied: 'progress',
  succeeded: 'ok',
  converged: 'ok',
  failed: 'error',
}

export const isInProgress = ({ State }: Pick<DeploymentView, 'State'>): boolean =>
  State === 'running' || State === 'rolling_back'

/** Whether a deployment runs, or has failed: the stack's page then shows its steps. Some phases go on after a success. */
export const hasDetails = (deployment: DeploymentView): boolean =>
  isInProgress(deployment) ||
  DEPLOYMENT_STATUSES[deployment.State].tone === 'error' ||
  deployment.Phases.some(({ State }) => State === 'running')

/** The state of a deployment, with its time and its author. */
export const DeploymentSummary = ({
  deployment: { State, CreatedAt, Author },
}: {
  deployment: DeploymentView
}): VNode => (
  <span class="inline-list">
    <Badge status={DEPLOYMENT_STATUSES[State]} />
    <span>
      {isInProgress({ State }) ? 'started ' : ''}
      <Time at={CreatedAt} />
      {Author && <bdi>, by {Author}</bdi>}
    </span>
  </span>
)

/** The phases and steps of a deployment, as they change. */
export function DeploymentProgress({ cluster, stack, id }: { cluster: Cluster; stack: string; id: string }): VNode {
  const deployment = useEngine<DeploymentView>(`${stackPath(stack)}/deployments/${id}`, cluster.versions.stacks)
  const { value } = deployment
  return (
    <Section title="Deploy" tools={value && <DeploymentSummary deployment={value} />}>
      <Result of={deployment}>
        {({ Phases, Steps, Error: error }) => (
          <div class="card deployment">
            {error.length > 0 && <pre class="mono error">{error.join('\n')}</pre>}
            <ol aria-label="Steps of the deploy">
              {Phases.map(({ Name, State, Message }) =>
                Name === 'services' && Steps.length > 0 ? (
                  Steps.map(serviceStep)
                ) : (
                  <Step key={Name} title={PHASE_TITLES[Name] ?? Name} state={State} message={Message} />
                ),
              )}
              {!Phases.some(({ Name }) => Name === 'services') && Steps.map(serviceStep)}
            </ol>
          </div>
        )}
      </Result>
    </Section>
  )
}

function serviceStep({ Name, Action, State, Message }: DeploymentView['Steps'][number]): VNode {
  const title = (
    <>
      {capitalized(Action)} <Link to={['services', Name]}>{Name}</Link>
    </>
  )
  return <Step key={Name} title={title} state={State} message={Message} />
}

const Step = (props: { title: VNode | string; state: keyof typeof STEP_TONES; message: readonly string[] }): VNode => (
  <li>
    <span>
      <Badge status={{ tone: STEP_TONES[props.state], label: props.state }} />
    </span>
    <div>
      {props.title}
      {props.message.length > 0 && <bdi class="detail muted">{props.message.join('\n')}</bdi>}
    </div>
  </li>
)
