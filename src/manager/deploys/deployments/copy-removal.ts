// Removes a copy's services and data, or the whole copy (docs/internals/copies.md, "Removal"). Only on the leader.
import { CopyState, DeploymentState, ProjectCopyState } from '#proto'
import { conflict, isKind, ShoalError } from '../../../common/index.js'
import { truncated } from '../../../common/printable.js'
import { hostnameOf, isLostNode, millis, stackOf } from '../../objects/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { type NodeCopy, stopWriters, VolumeIndex, volumeName } from '../../volume-model/index.js'
import { cancelMove } from '../../volumes/commands.js'
import { removeEnv } from '../env/update.js'
import { copyOf, dataOfStack, lostNodeOf, lostNodeText, updateCopy } from '../projects/copy-record.js'
import { askNode, type NodeModules } from '../projects/nodes.js'
import type { DeploymentModules } from '../stacks/contract.js'
import { updateWithSpecs } from '../stacks/revision-specs.js'
import { specsOf } from '../stacks/revisions.js'
import { nameOf, runningDeployment, writeEach } from '../stacks/steps.js'
import { interrupt } from './end.js'

/** The pause between two removals, in which nodes report what they have done, in ms. */
const STEP_INTERVAL_MS = 250
/** How long a node may take to delete a volume, in ms. */
const DELETE_TIMEOUT_MS = 10 * 60_000
const ERROR_LENGTH_MAX = 500

type Modules = DeploymentModules & NodeModules

/** Removes the next part of a copy that is being cleared or removed. What keeps it from going on is stored, and thrown. */
export async function advanceRemoval(modules: Modules, stack: string, signal: AbortSignal): Promise<void> {
  const { store, clock } = modules
  const storeError = async (error: string): Promise<void> => {
    if ((copyOf(store.view(), stack)?.error ?? error) === error) return
    await store.update((tx) => copyOf(tx, stack) && updateCopy(tx, stack, { error }))
  }
  try {
    await removeNext(modules, stack, signal)
  } catch (caught) {
    if (!signal.aborted) await storeError(truncated(ShoalError.from(caught).message, ERROR_LENGTH_MAX))
    throw caught
  }
  await storeError('')
  await clock.sleep(STEP_INTERVAL_MS, signal)
}

async function removeNext(modules: Modules, stack: string, signal: AbortSignal): Promise<void> {
  const { store, writer } = modules
  const view = store.view()
  const isRemoval = copyOf(view, stack)?.state === ProjectCopyState.PROJECT_COPY_REMOVING
  if (isRemoval && runningDeployment(view, stack))
    return updateWithSpecs(store, specsOf(view, stack), (tx) => {
      interrupt(tx, stack, DeploymentState.DEPLOYMENT_CANCELLED, 'the removal of the copy', null)
    })
  const services = view.list('service').filter(({ spec, pendingDelete }) => stackOf(spec) === stack && !pendingDelete)
  if (services.length > 0) return writeEach(store, services, (tx, service) => writer.removeService(tx, service, null))
  const { volumes, copies } = dataOfStack(view, stack)
  const moving = volumes.find(({ move, queuedMove }) => move ?? queuedMove)
  if (moving) return store.update((tx) => cancelMove(tx, volumeName(moving), millis(tx.now)))
  if (stopWriters(view, [{ stops: { stack } }]).running.length > 0) return
  requireUnused(view, [...volumes.map(volumeName), ...copies.map(({ copy }) => copy.name)])
  const reachable = copies.filter(({ node }) => !isLostNode(node))
  for (const found of reachable) await deleteCopy(modules, stack, found, signal)
  if (reachable.length > 0) return
  const lost = lostNodeOf(view, stack)
  if (lost) throw conflict('nodeDown', lostNodeText(hostnameOf(lost)))
  if (volumes.length > 0)
    return writeEach(store, volumes, (tx, { id }) => tx.get('volume', id) && tx.remove('volume', id))
  // A transfer that has just ended may still leave a copy.
  const target = view.get('node', copyOf(view, stack)?.nodeId ?? '')
  if (
    target?.description?.volumeTransfers.some(
      ({ copyId }) => !view.list('volume').some((v) => v.move?.copyId === copyId),
    )
  )
    return
  if (isRemoval) await removeResources(modules, stack)
  await store.update((tx) => finish(tx, stack, isRemoval))
}

function requireUnused(view: ReadView, names: readonly string[]): void {
  const index = new VolumeIndex(view)
  for (const name of names)
    for (const { service } of index.services(name))
      throw conflict('volumeInUse', `service ${nameOf(service.spec)} mounts volume ${name}: remove that mount`)
}

/** Removes one copy of a volume from its node. A group is removed together with its last member. */
async function deleteCopy(
  modules: Modules,
  stack: string,
  { node, copy }: NodeCopy,
  signal: AbortSignal,
): Promise<void> {
  const paths =
    copy.state === CopyState.COPY_ACTIVE
      ? (copy.members.length > 0 ? copy.members : [copy.name]).map(
          (name) => `volumes/remove?${new URLSearchParams({ stack, name })}`,
        )
      : [`volume-copies/remove?${new URLSearchParams({ id: copy.id })}`]
  for (const path of paths) {
    const request = { nodeId: node.id, path: `/shoal/node/${path}`, body: {}, timeoutMs: DELETE_TIMEOUT_MS, signal }
    await askNode(modules, request).catch((caught: Error) => {
      throw conflict('volumeInUse', `failed to remove volume ${copy.name} on ${hostnameOf(node)}: ${caught.message}`)
    })
  }
}

async function removeResources({ store, writer }: Modules, stack: string): Promise<void> {
  for (const kind of ['secret', 'config', 'network'] as const)
    for (const { id, spec } of store.view().list(kind))
      if (stackOf(spec) === stack)
        await writer.remove(kind, id, null).catch((caught: unknown) => {
          // An earlier version goes with the current one, and a network with its last task.
          if (!isKind(caught, 'notFound')) throw caught
        })
}

function finish(tx: Transaction, stack: string, isRemoval: boolean): void {
  const state = copyOf(tx, stack)?.state
  if (isRemoval && state === ProjectCopyState.PROJECT_COPY_REMOVING) {
    tx.remove('projectRecord', stack)
    removeEnv(tx, stack)
  } else if (state === ProjectCopyState.PROJECT_COPY_CLEARING)
    updateCopy(tx, stack, { state: ProjectCopyState.PROJECT_COPY_EMPTY, nodeId: '', dataMs: 0, error: '' })
}
