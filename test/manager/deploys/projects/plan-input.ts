// The input of a project's plan for table-driven tests. A row sets its parts by changes, as it does those of the store.
import { Caller, DeployRequest, ProjectManifest, UserRole } from '#proto'
import type { ComposeContainer, ComposeHost, ComposeMount } from '../../../../src/common/api/compose-host.js'
import type { CheckoutJson, CheckoutSource } from '../../../../src/common/api/project-plan.js'
import { ShoalError } from '../../../../src/common/index.js'
import type { SourceContents, SourceStatus, SourceVersion } from '../../../../src/common/rules/volume-source.js'
import { LABEL } from '../../../../src/compose/labels.js'
import type { NodeFacts, PlanContext } from '../../../../src/manager/deploys/projects/contract.js'
import { servicesOf } from '../../../../src/manager/deploys/stacks/steps.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import type { Change } from '../../support/state.js'

export const EMPTY_CHECKOUT: CheckoutJson = {
  ...{ Directory: '/home/me/shop', NodeID: 'm1', IsLocal: false, AddManagerCommand: 'shoal node add' },
  ...{ NamesFiles: false, Data: '', VolumeLabels: {} },
  ...{ MissingFiles: [], KeptFiles: [], UnsetVariables: [], AllowMissing: [], TakeOver: [], AcceptedRemovals: [] },
  ...{ Services: [], Volumes: [], Sources: [], Files: [], HostPaths: [], Imports: [] },
}

/** The writable path ./up, as it was when it was sent. */
export const SENT: CheckoutSource = {
  ...{ Path: './up', RelativePath: 'up', Volume: 'shop_up', NewVersion: 'new' },
  ...{ Error: '', Replaces: false, IsSent: false, Parts: [], Followed: [], HasFileList: false },
  ...{ Exists: true, FileName: '', SizeBytes: 5, DiskBytes: 5, FileCount: 1, MissingFile: '' },
  ...{ Permissions: 'modes', Fingerprint: 'times', Origin: 'laptop', Digest: 'sent' },
}

/** The contents of a volume that was filled with `SENT`, as the version "old". */
export function contents(State: SourceContents['State'], SizeBytes = 5, Paths = ['f']): SourceContents {
  const version = { ID: 'old', FileName: '', SizeBytes, Origin: 'laptop' }
  const digests = { Digest: 'sent', Permissions: 'modes', LocalFingerprint: 'times' }
  const Version = State === 'empty' ? null : ({ ...version, ...digests } as SourceVersion)
  return { State, Version, Paths, OnlyFile: '', FreeBytes: 0 }
}

const contexts = new WeakMap<Transaction, PlanContext>()

/** Returns the context of a deploy of shop, with all changes so far. */
export function contextOf(view: Transaction): PlanContext {
  const given = contexts.get(view) ?? {
    ...{ view, stack: 'shop', checkout: EMPTY_CHECKOUT, manifest: ProjectManifest.create() },
    request: DeployRequest.create({ id: 'deployment', stack: 'shop' }),
    facts: {
      ...{ composeHosts: [], unreachable: [] },
      ...{ sources: new Map(), parts: new Map(), hostPaths: new Map(), dataBytes: new Map() },
    },
    ...{ warnings: [], kept: [], removals: [] },
  }
  return { ...given, record: view.get('projectRecord', 'shop'), isDeployed: servicesOf(view, 'shop').length > 0 }
}

const change =
  (fields: (context: PlanContext) => Partial<PlanContext>): Change =>
  (tx) => {
    const context = contextOf(tx)
    contexts.set(tx, { ...context, ...fields(context) })
  }

export const checkout = (fields: Partial<CheckoutJson>): Change =>
  change((context) => ({ checkout: { ...context.checkout, ...fields } }))
export const request = (fields: Partial<DeployRequest>): Change =>
  change((context) => ({ request: { ...context.request, ...fields } }))
export const facts = (fields: Partial<NodeFacts>): Change =>
  change((context) => ({ facts: { ...context.facts, ...fields } }))

export const AS_DEPLOYER = request({ caller: Caller.create({ user: 'ci', role: UserRole.DEPLOYER, stacks: ['shop'] }) })

/** The checkout has the writable path ./up, with these differences from what was sent. */
export const local = (fields: Partial<CheckoutSource> = {}): Change =>
  change((context) => ({
    checkout: { ...context.checkout, Sources: [{ ...(context.checkout.Sources[0] ?? SENT), ...fields }] },
  }))

const status = (volume: string, value: SourceStatus | ShoalError): Change =>
  change(({ facts }) => ({ facts: { ...facts, sources: new Map([...facts.sources, [volume, value]]) } }))
/** The volume's home w1 reports these contents. They are null if the volume does not exist. */
export const stored = (volume: string, Contents: SourceContents | null, WantedVersion = ''): Change =>
  status(volume, { Contents, Hostname: 'w1', WantedVersion })
export const homeDown = (volume: string): Change =>
  status(volume, new ShoalError('conflict', 'nodeDown', `the home of ${volume} is down`))

/** A node that has something of the project from `compose up`. */
export const composeHost = (Hostname: string, fields: Partial<ComposeHost> = {}): ComposeHost => ({
  ...{ NodeID: Hostname, Hostname, Containers: [], Networks: [], Volumes: [], Dockerd: null },
  ...fields,
})
export const composeHosts = (...hosts: ComposeHost[]): Change => facts({ composeHosts: hosts })

/** A running container of `compose up` in /srv/shop. Its ID and its name are those of its service. */
export const container = (
  service: string,
  Mounts: ComposeMount[] = [],
  fields: Partial<ComposeContainer> = {},
): ComposeContainer => ({
  ...{ ID: service, Name: service, IsRunning: true, Mounts, ...fields },
  Labels: { [LABEL.service]: service, [LABEL.directory]: '/srv/shop', ...fields.Labels },
})

/** A container's writable directory with files. */
export const hostMount = (Source: string, Destination: string, fields: Partial<ComposeMount> = {}): ComposeMount => ({
  ...{ Source, Destination, Volume: '', IsWritable: true, Kind: 'directory' },
  ...fields,
})
