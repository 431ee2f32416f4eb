import { type Annotations, type Caller, type Service, type Task, UserRole } from '#proto'
import { forbidden, matchesAnyStack, STACK_LABEL } from '../../common/index.js'
import { DOMAIN_LABEL, labelEntries, REDIRECT_LABEL } from '../../common/rules/domain-labels.js'
import { isGrantedTo, listVolumes, ownerOf, ownVolumeFilter, type ReadView, stackOf } from '../../manager/index.js'

/** A service, network, secret or config. */
interface Labelled {
  readonly id: string
  readonly spec: { readonly annotations: Pick<Annotations, 'name' | 'labels'> | null } | null
}

/** The kinds of objects that a stack can use although they are not its own. */
export type SharedKind = 'network' | 'secret' | 'config'

const TASK_ID_LABEL = 'com.docker.swarm.task.id'

/** What a viewer or deployer may see, for one request. */
export class Scope {
  /** The ids of the objects that a stream has sent, and not reported as removed. */
  readonly sentIds = new Set<string>()
  /** The stack of the object that the request names, once it was checked. */
  checkedStack = ''

  constructor(
    readonly caller: Caller,
    /** This manager's replica, as it is at the time of the call. */
    readonly view: () => ReadView,
  ) {}

  /** "*" also shows what belongs to no stack. */
  sees(stack: string | undefined): boolean {
    return matchesAnyStack(this.caller.stacks, stack ?? '')
  }

  /** Whether the user may change the stack, and read its environment values and config data. */
  deploys(stack: string | undefined): boolean {
    return this.caller.role === UserRole.DEPLOYER && Boolean(stack) && this.sees(stack)
  }

  /** @throws forbidden unless the user has this role in the stack. `what`: the object as the user named it */
  require(role: UserRole, stack: string, what: string): void {
    if (!(role === UserRole.VIEWER ? this.sees(stack) : this.deploys(stack))) throw this.refusal(what)
    this.checkedStack = stack
  }

  refusal(what: string): Error {
    const { user, stacks } = this.caller
    return forbidden('outsideStacks', `${what} does not belong to the stacks of user ${user} (${stacks.join(', ')})`)
  }

  /** Undefined if there is no such service. */
  stackOfService(id: string): string | undefined {
    const service = this.view().get('service', id)
    return service ? stackOf(service.spec) : undefined
  }

  /** A task follows its service into another stack. */
  stackOfTask(task: Task): string {
    return ownerOf(this.view(), 'task', task)
  }

  /** The task of a container of this host. Any image can set the label, so the task has to name the container too. */
  taskOfContainer(id: string, labels: Readonly<Record<string, string>> | null | undefined): Task | null {
    const task = this.view().get('task', labels?.[TASK_ID_LABEL] ?? '')
    return task?.status?.container?.containerId === id ? task : null
  }

  seesServiceNamed(name: string): boolean {
    const service = this.view().byName('service', name)
    return service !== null && this.sees(stackOf(service.spec))
  }

  /** Besides its own objects, a stack sees those that an admin has allowed it, or has given to its services. */
  seesShared(kind: SharedKind, object: Labelled): boolean {
    if (this.sees(stackOf(object.spec))) return true
    const view = this.view()
    const name = object.spec?.annotations?.name ?? ''
    if (isGrantedTo(view, this.caller, kind, name)) return true
    const using = {
      network: 'servicesUsingNetwork',
      secret: 'servicesUsingSecret',
      config: 'servicesUsingConfig',
    } as const
    return view[using[kind]](object.id).some((service) => this.sees(stackOf(service.spec)))
  }

  /** Whether one of the user's services has the domain in its labels. */
  seesDomain(name: string): boolean {
    return this.view()
      .list('service')
      .some((service) => this.sees(stackOf(service.spec)) && domainNames(service).includes(name))
  }

  /** Whether one of the user's domains is served with the certificate of this wildcard. */
  sharesCertificate(wildcard: string): boolean {
    return this.view()
      .list('domain')
      .some((domain) => domain.wildcard === wildcard && this.seesDomain(domain.id))
  }

  /**
   * Returns the test of a volume's name. A stack has the volumes with its label, and those that its services mount. Its
   * deployers also see those that they may remove, such as one of `volume restore --as`.
   */
  volumeFilter(): (name: string) => boolean {
    const isOwn = ownVolumeFilter(this.view(), this.caller)
    const visible = listVolumes(this.view()).filter(
      ({ name, labels, services }) =>
        this.sees(labels[STACK_LABEL]) || services.some((s) => this.seesServiceNamed(s)) || isOwn(name),
    )
    const names = new Set(visible.flatMap(({ name, group }) => [name, group?.name ?? name]))
    return (name) => name !== '' && (names.has(name) || this.sees(undefined))
  }

  /** Backups outlive their volume, and its deployers can still restore them. */
  backupFilter(): (volume: string) => boolean {
    const isVisible = this.volumeFilter()
    const isOwn = ownVolumeFilter(this.view(), this.caller)
    return (volume) => isVisible(volume) || isOwn(volume)
  }
}

function domainNames({ spec }: Service): string[] {
  const labels = { ...spec?.task?.container?.labels, ...spec?.annotations?.labels }
  const entries = [DOMAIN_LABEL, REDIRECT_LABEL].flatMap((label) => labelEntries(labels[label] ?? ''))
  return entries.map((entry) => entry.split(/[/:=]/)[0]!.toLowerCase().replace(/\.$/, ''))
}
