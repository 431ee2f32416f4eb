// Converts the manifest of a project between the API and the store. A field has the same name in both, but for its case.
import { CopyRequest, ProjectManifest, type ProjectRecord, type ProjectRequest, RecordedCheckout } from '#proto'
import {
  type CheckoutRecordJson,
  COPY_STATES,
  type CopyRequestJson,
  type ManifestJson,
  type ProjectPathJson,
  type ProjectRecordJson,
} from '../../common/api/project.js'
import type { CheckoutJson } from '../../common/api/project-plan.js'
import { binarySize, invalid, rfc3339 } from '../../common/index.js'
import { currentImagesJson } from '../../manager/index.js'
import type { Shape } from '../body.js'

const PATH = {
  Path: 'string',
  Kind: 'string',
  Source: 'string',
  Version: 'string',
  FileName: 'string',
  SizeBytes: 'uint64',
  Digest: 'string',
  NodeID: 'string',
  Hostname: 'string',
} as const

export const MANIFEST = {
  Files: 'string[]',
  EnvFiles: 'string[]',
  OtherFiles: 'string[]',
  Variables: [{ Name: 'string', IsFromFile: 'boolean' }],
  Profiles: 'string[]',
  GitCommit: 'string',
  GitDirty: 'boolean',
  Settings: 'string',
  ShoalFile: 'string',
  ShoalFileText: 'string',
  Services: [
    {
      Name: 'string',
      Service: 'string',
      DependsOn: [{ Service: 'string', Condition: 'string', IsOptional: 'boolean' }],
      Profiles: 'string[]',
      MayStartFirst: 'boolean',
    },
  ],
  Paths: [PATH],
  Images: [
    { Service: 'string', Name: 'string', ID: 'string', Digest: 'string', InputsDigest: 'string', NodeID: 'string' },
  ],
  PendingLabels: 'string[]',
  Code: [
    { Service: 'string', OwnsImage: 'boolean', SourcesDigest: 'string', ImageDigest: 'string', FileDigests: 'string' },
  ],
} as const satisfies Record<keyof ManifestJson, Shape[string]>

const LOCAL_PATH = {
  Path: 'string',
  Exists: 'boolean',
  FileName: 'string',
  SizeBytes: 'uint64',
  FileCount: 'uint32',
} as const

const CHECKOUT_RECORD = {
  GitRoots: 'string[]',
  LeftOutFiles: 'string[]',
  LeftOutProfiles: 'string[]',
  EarlierProfiles: 'string[]',
  PrivateImages: 'string[]',
  Inputs: [{ Name: 'string', EnvFiles: 'string[]', PresentPaths: 'string', MissingPaths: 'string' }],
} as const satisfies Record<keyof CheckoutRecordJson, Shape[string]>

export const CHECKOUT = {
  ...CHECKOUT_RECORD,
  Directory: 'string',
  NodeID: 'string',
  IsLocal: 'boolean',
  AddManagerCommand: 'string',
  NamesFiles: 'boolean',
  MissingFiles: 'string[]',
  KeptFiles: 'string[]',
  UnsetVariables: 'string[]',
  EnvVersion: 'uint64',
  AllowMissing: 'string[]',
  Data: 'string',
  TakeOver: 'string[]',
  IsPartial: 'boolean',
  NoStart: 'boolean',
  Origin: 'string',
  FullyTrackedPaths: 'string[]',
  ChangedPaths: 'string[]',
  CompletePaths: 'string[]',
  IncompletePaths: 'string[]',
  CodeNotes: 'map',
  CommitTime: 'uint64',
  ComparedCommits: 'string[]',
  VariableDigests: 'map',
  HasLocalFiles: 'boolean',
  FileDigests: 'map',
  UntrackedFiles: 'string[]',
  EnvFileDigests: 'map',
  IsCiJob: 'boolean',
  VolumeLabels: 'map',
  Services: [
    { Name: 'string', Constraints: 'string[]', Mounts: [{ Source: 'string', Target: 'string', Subpath: 'string' }] },
  ],
  Volumes: [{ Name: 'string', Group: 'string' }],
  Sources: [
    {
      ...LOCAL_PATH,
      Volume: 'string',
      RelativePath: 'string',
      NewVersion: 'string',
      Error: 'string',
      DiskBytes: 'uint64',
      Digest: 'string',
      Permissions: 'string',
      Fingerprint: 'string',
      Origin: 'string',
      MissingFile: 'string',
      Replaces: 'boolean',
      IsSent: 'boolean',
      Parts: [
        {
          Name: 'string',
          Reason: 'string',
          Digest: 'string',
          SentDigest: 'string',
          IsRemoved: 'boolean',
          SizeBytes: 'uint64',
        },
      ],
      Followed: [{ ...LOCAL_PATH, Name: 'string', SentBytes: 'uint64', SentCount: 'uint32' }],
      HasFileList: 'boolean',
      ListsTrackedFiles: 'boolean',
    },
  ],
  Files: [{ ...LOCAL_PATH, Repository: 'string', StoredVersions: 'string[]', SameVersions: 'string[]' }],
  HostPaths: [{ Paths: 'string[]', Services: 'string[]', Volumes: 'string[]' }],
  Imports: [{ Path: 'string', Volume: 'string' }],
  AcceptedRemovals: 'string[]',
} as const satisfies Record<keyof CheckoutJson, Shape[string]>

export const COPY = {
  Source: 'string',
  Point: 'string',
  Opens: 'boolean',
  Domains: 'map',
  IsDataOnly: 'boolean',
} as const satisfies Record<keyof CopyRequestJson, Shape[string]>

/** The maximum size of a manifest. A record and a revision have to fit into one Raft entry together. */
const MANIFEST_BYTES_MAX = 256 * 1024

type Fields = Readonly<Record<string, unknown>>

const storedName = (field: string): string => field.replace(/ID$/, 'Id').replace(/^./, (first) => first.toLowerCase())

/** The lists of objects in a shape. */
const itemShape = (kind: Shape[string]): Shape | undefined => (Array.isArray(kind) ? kind[0] : undefined)

const toJson = (message: object, shape: Shape): Fields =>
  Object.fromEntries(
    Object.entries(shape).map(([field, kind]) => {
      const [value, item] = [(message as Fields)[storedName(field)], itemShape(kind)]
      return [field, item ? (value as object[]).map((each) => toJson(each, item)) : value]
    }),
  )

/** Copies the fields of a shape, under the names that `rename` gives them. One that is absent gets its zero value. */
const fromJson = (json: object, shape: Shape, rename: (field: string) => string): Fields =>
  Object.fromEntries(
    Object.entries(shape).map(([field, kind]) => {
      const [value, item] = [(json as Fields)[field], itemShape(kind)]
      if (item) return [rename(field), ((value ?? []) as object[]).map((each) => fromJson(each, item, rename))]
      const zero = { string: '', boolean: false, uint64: 0, uint32: 0, map: {} }[kind as string] ?? []
      return [rename(field), typeof value === 'bigint' ? Number(value) : (value ?? zero)]
    }),
  )

/**
 * Converts the manifest and the checkout of a deploy request. Both parts must have been checked against their shapes.
 * @throws invalid
 */
export function projectRequestFrom(json: Partial<ManifestJson>, checkout: Partial<CheckoutJson>): ProjectRequest {
  const fields = {
    ...fromJson({ ...json, Paths: [] }, MANIFEST, storedName),
    shoalFileText: json.ShoalFileText ?? null,
  }
  const given = ProjectManifest.create(fields)
  const variables = given.variables.map((variable) => ({ ...variable, valueDigest: '' }))
  const manifest = { ...given, variables, code: given.code.map((code) => ({ ...code, codeDigest: '' })) }
  if (!isObjectText(manifest.settings || '{}'))
    throw invalid('badBody', 'deployment.Manifest.Settings: give a JSON object')
  // The names of the services follow from the stack's in nearly all cases, so a very large project does without them.
  const fitting = [manifest, { ...manifest, services: [], code: [] }].find(
    (m) => ProjectManifest.encode(m).length <= MANIFEST_BYTES_MAX,
  )
  if (!fitting)
    throw invalid(
      'limitExceeded',
      `the manifest has more than ${binarySize(MANIFEST_BYTES_MAX)}: divide the project into several`,
    )
  return {
    manifest: fitting,
    checkout: JSON.stringify(fromJson(checkout, CHECKOUT, (field) => field)),
    isPartial: checkout.IsPartial ?? false,
    noStart: checkout.NoStart ?? false,
    copy: null,
    skipsRehearsal: false,
  }
}

export const copyRequestFrom = (json: Partial<CopyRequestJson>): CopyRequest =>
  CopyRequest.create(fromJson(json, COPY, storedName))

function isObjectText(text: string): boolean {
  try {
    return JSON.parse(text)?.constructor === Object
  } catch {
    return false
  }
}

export const projectRecordJson = ({
  id,
  manifest,
  hostPaths,
  takeover,
  copy,
  currentImages,
  copyNames,
}: ProjectRecord): ProjectRecordJson => ({
  Name: id,
  Manifest: toJson(manifest ?? ProjectManifest.create(), MANIFEST) as unknown as ManifestJson,
  Checkout: {
    ...(toJson(manifest?.checkout ?? RecordedCheckout.create(), CHECKOUT_RECORD) as unknown as CheckoutRecordJson),
    Origin: manifest?.origins.at(-1) ?? '',
  },
  HostPaths: hostPaths.map((path) => toJson(path, PATH) as unknown as ProjectPathJson),
  TakeoverID: takeover?.deploymentId ?? '',
  CurrentImages: currentImagesJson(currentImages),
  CopyNames: copyNames,
  Copy: copy && {
    Source: copy.source,
    State: COPY_STATES[copy.state],
    IsOpen: copy.isOpen,
    Domains: copy.domains,
    DataAt: copy.dataMs > 0 ? rfc3339(copy.dataMs) : '',
    Error: copy.error,
  },
})
