import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { ServiceView } from '../../protocol.js'
import { Notice } from '../components/layout.js'
import { counted } from '../format.js'
import { clusterStore } from '../state/connection.js'
import { useStore } from '../state/store.js'
import { ActionButton, ActionDialog } from './action-dialog.js'
import { ProjectNotice } from './project-notice.js'
import { RollbackDialog } from './rollback-dialog.js'

interface Props {
  readonly service: ServiceView
}

export const ServiceActions = ({ service }: Props): VNode => (
  <>
    {service.replicas !== null && (
      <ActionButton icon="scale" stack={service.stack} does={<ScaleDialog service={service} />}>
        Scale
      </ActionButton>
    )}
    <ActionButton icon="upload" stack={service.stack} does={<ImageDialog service={service} />}>
      Update image
    </ActionButton>
    {service.canRollBack && (
      <ActionButton
        icon="undo"
        stack={service.stack}
        does={<RollbackDialog serviceId={service.id} name={service.name} />}
      >
        Roll back
      </ActionButton>
    )}
    {service.mode.endsWith('-job') ? (
      <ActionButton icon="play" stack={service.stack} does={<RunDialog service={service} />}>
        Run now
      </ActionButton>
    ) : (
      <ActionButton icon="restart" stack={service.stack} does={<RestartDialog service={service} />}>
        Restart
      </ActionButton>
    )}
  </>
)

/** It follows the service, which others may scale meanwhile. */
function ScaleDialog({ service }: Props): VNode {
  const before = (useStore(clusterStore).services.get(service.id) ?? service).replicas ?? 0
  const [typed, setText] = useState<string | null>(null)
  const text = typed ?? String(before)
  const replicas = text === '' ? before : Number(text)
  return (
    <ActionDialog
      title={`Scale ${service.name}`}
      verb="Scale"
      isDestructive={replicas === 0 && before > 0}
      action={{ type: 'scale', serviceId: service.id, replicas }}
    >
      <label class="field">
        Replicas
        <input type="number" min={0} step={1} required value={text} onInput={(e) => setText(e.currentTarget.value)} />
      </label>
      {replicas === 0 && before > 0 ? (
        <Notice tone="warning">This stops all tasks of the service.</Notice>
      ) : (
        <p class="muted">The service has {counted(before, 'replica')} now.</p>
      )}
    </ActionDialog>
  )
}

function ImageDialog({ service }: Props): VNode {
  const [image, setImage] = useState(service.image)
  return (
    <ActionDialog
      title={`Update the image of ${service.name}`}
      verb="Update"
      action={{ type: 'update-image', serviceId: service.id, image: image.trim() }}
    >
      <label class="field">
        Image
        <input
          type="text"
          class="mono"
          required
          spellcheck={false}
          autocapitalize="off"
          value={image}
          onInput={(e) => setImage(e.currentTarget.value)}
        />
      </label>
      <p class="muted">Tasks are replaced as the service's update configuration says.</p>
      <ProjectNotice service={service} />
    </ActionDialog>
  )
}

const RestartDialog = ({ service }: Props): VNode => (
  <ActionDialog
    title={`Restart ${service.name}?`}
    verb="Restart"
    isDestructive
    action={{ type: 'restart', serviceId: service.id }}
  >
    <p class="muted">Every task is replaced by a new one. What a task wrote outside of a volume is lost.</p>
  </ActionDialog>
)

/** The restart of a job runs it. */
const RunDialog = ({ service }: Props): VNode => (
  <ActionDialog
    title={`Run ${service.name} now?`}
    verb="Run now"
    isDestructive
    action={{ type: 'restart', serviceId: service.id }}
  >
    <p class="muted">
      {service.isScheduled
        ? 'The job runs at once, in addition to its schedule.'
        : 'The job runs again from its start.'}
    </p>
  </ActionDialog>
)
