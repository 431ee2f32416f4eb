// A stack whose file gains, loses and renames services, and what each deploy and rollback has to leave behind.
import { DeploymentOptions, DeploymentState, EndpointSpec, PortConfig, type ServiceSpec } from '#proto'
import { conflict, notFound, type Rng } from '../../../../src/common/index.js'
import { isDeploying, rollbackRevision, stackOf } from '../../../../src/manager/objects/index.js'
import type { ReadView } from '../../../../src/manager/store/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { deployStack, imageOf, serviceSpec } from '../commands.js'
import type { Action, StepContext, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { isBadImage, release } from './releases.js'

const STACK = 'forum'
const SERVICES_MAX = 4

/** The port is published, so a renamed service has to take it from the old one. */
interface Entry {
  readonly name: string
  readonly image: string
  readonly port: number
}

/** What the operator knows, without the managers' history. */
class Deploys {
  /** The last file that was deployed with success. */
  file: readonly Entry[] = []
  /** By the deployments' ids. */
  readonly requests = new Map<string, { readonly file: readonly Entry[]; readonly prune: boolean }>()
}

const specOf = ({ name, image, port }: Entry): ServiceSpec =>
  serviceSpec(name, {
    image,
    spec: {
      endpoint: EndpointSpec.create({
        ports: port ? [PortConfig.create({ publishedPort: port, targetPort: 80 })] : [],
      }),
    },
  })

const entryOf = (spec: ServiceSpec): Entry => ({
  name: spec.annotations!.name,
  image: imageOf(spec),
  port: spec.endpoint?.ports[0]?.publishedPort ?? 0,
})

const deployed = (view: ReadView): Entry[] =>
  view
    .list('service')
    .flatMap(({ spec, pendingDelete }) => (stackOf(spec) === STACK && !pendingDelete ? entryOf(spec!) : []))

const textOf = (entries: readonly Entry[]): string =>
  entries
    .map(({ name, image, port }) => `${name} ${image} ${port}`)
    .sort()
    .join(', ')

function newEntry(sim: Simulation, image: string): Entry {
  const number = sim.next('forum service')
  return { name: `${STACK}_s${number}`, image, port: 21_000 + number }
}

async function deploy(
  sim: Simulation,
  file: readonly Entry[],
  prune: boolean,
  options: Partial<DeploymentOptions>,
): Promise<void> {
  const id = `forum${sim.next('forum deployment')}`.padEnd(25, 'x')
  sim.state(Deploys).requests.set(id, { file, prune })
  sim.log(`${id}: ${textOf(file)}; ${JSON.stringify({ prune, ...options })}`)
  const { state, error } = await deployStack(sim, STACK, file.map(specOf), {
    id,
    prune,
    options: DeploymentOptions.create(options),
  })
  if (state !== DeploymentState.DEPLOYMENT_SUCCEEDED) throw conflict('deployFailed', error)
}

/** Deploys the edited file, a third of the times with a bad image for one of its services. */
const editing = (
  name: string,
  edit: (file: readonly Entry[], sim: Simulation, rng: Rng) => readonly Entry[],
): Action => ({
  name,
  run({ sim, rng }) {
    const edited = edit(sim.state(Deploys).file, sim, rng)
    const [updated, image] = [pick(rng, edited), release(sim, rng, pick(rng, [true, true, false]))]
    const file = edited.map((entry) => (entry === updated ? { ...entry, image } : entry))
    return deploy(sim, file, pick(rng, [true, true, false]), { rollbackOnFailure: pick(rng, [true, true, false]) })
  },
})

async function rollBack({ sim }: StepContext): Promise<void> {
  const revision = rollbackRevision(await sim.call(({ features }) => features.stacks.revisions(STACK)))
  if (!revision) throw notFound('noRevision', 'there is no revision to roll back to')
  await deploy(sim, revision.services.map(entryOf), true, { rollbackTo: revision.number })
}

function checkResults(sim: Simulation, fail: (message: string) => void): void {
  const deploys = sim.state(Deploys)
  const before = new Map<string, Entry[]>()
  /** The services after the last success, and after later deployments that may have converged after their end. */
  let working: string[] = []
  sim.onCommit(({ events }) => {
    for (const { kind, object, action } of events) {
      const request = kind === 'deployment' && action !== 'remove' && deploys.requests.get(object.id)
      if (!request) continue
      const found = deployed(sim.view())
      if (!before.has(object.id)) before.set(object.id, found)
      if (isDeploying(object)) continue
      deploys.requests.delete(object.id)
      const { file, prune } = request
      const isInFile = ({ name }: Entry): boolean => file.some((entry) => entry.name === name)
      const expect = (what: string, allowed: readonly string[]): void => {
        if (!allowed.includes(textOf(found)))
          fail(`${object.id} ${what}, and has left ${textOf(found)} instead of ${allowed.join(' or ')}`)
      }
      if (object.state === DeploymentState.DEPLOYMENT_ROLLED_BACK) {
        expect('was rolled back', working)
        working = [textOf(found)]
      } else if (object.state === DeploymentState.DEPLOYMENT_SUCCEEDED) {
        const kept = prune ? [] : before.get(object.id)!.filter((entry) => !isInFile(entry))
        expect('has succeeded', [textOf([...file, ...kept])])
        if (file.some(({ image }) => isBadImage(image))) fail(`${object.id} has succeeded with ${textOf(file)}`)
        working = [textOf(found)]
        deploys.file = file
      } else {
        const lost = before
          .get(object.id)!
          .filter((entry) => (!prune || isInFile(entry)) && !found.some(({ name }) => name === entry.name))
        if (lost.length > 0 && object.firstStep === 0) fail(`${object.id} has removed ${textOf(lost)}`)
        if (!found.some((entry) => isInFile(entry) && isBadImage(entry.image))) working.push(textOf(found))
      }
    }
  })
}

export const changingStack: Workload = {
  features: ['stacks'],
  setUp: (sim) => deploy(sim, [newEntry(sim, 'app:1'), newEntry(sim, 'app:1')], true, {}),
  actions: [
    editing('add to stack', (file, sim) => [...file.slice(1 - SERVICES_MAX), newEntry(sim, 'app:1')]),
    editing('remove from stack', (file) => (file.length > 1 ? file.slice(1) : file)),
    editing('rename in stack', (file, sim, rng) => {
      const old = pick(rng, file)
      return file.map((entry) => (entry === old ? { ...newEntry(sim, old.image), port: old.port } : entry))
    }),
    { name: 'undo stack change', run: rollBack },
  ],
  checks: [{ name: 'stack-contents', start: checkResults }],
}
