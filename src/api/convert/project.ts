// Converts the manifest of a project between the API and the store. A field has the same name in both, but for its case.
import { ProjectManifest, type ProjectRecord } from '#proto'
import type { ManifestJson, ProjectPathJson, ProjectRecordJson } from '../../common/api/project.js'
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
  Settings: 'string',
  ShoalFile: 'string',
  ShoalFileText: 'string',
  Services: [
    {
      Name: 'string',
      Service: 'string',
      DependsOn: [{ Service: 'string', Condition: 'string', IsOptional: 'boolean' }],
    },
  ],
  Paths: [PATH],
  Images: [{ Service: 'string', Name: 'string', ID: 'string', Digest: 'string', InputsDigest: 'string' }],
  PendingLabels: 'string[]',
} as const satisfies Record<keyof ManifestJson, Shape[string]>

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

/** A field that is absent gets its zero value. */
const fromJson = (json: object, shape: Shape): Fields =>
  Object.fromEntries(
    Object.entries(shape).map(([field, kind]) => {
      const [value, item] = [(json as Fields)[field], itemShape(kind)]
      if (item) return [storedName(field), ((value ?? []) as object[]).map((each) => fromJson(each, item))]
      const zero = { string: '', boolean: false, uint64: 0 }[kind as string] ?? []
      return [storedName(field), value ?? zero]
    }),
  )

/** `json` must have been checked against `MANIFEST`. */
export const manifestFrom = (json: Partial<ManifestJson>): ProjectManifest =>
  ProjectManifest.create({ ...fromJson(json, MANIFEST), shoalFileText: json.ShoalFileText ?? null })

export const projectRecordJson = ({ id, manifest, hostPaths, takeover }: ProjectRecord): ProjectRecordJson => ({
  Name: id,
  Manifest: toJson(manifest ?? ProjectManifest.create(), MANIFEST) as unknown as ManifestJson,
  HostPaths: hostPaths.map((path) => toJson(path, PATH) as unknown as ProjectPathJson),
  TakeoverID: takeover?.deploymentId ?? '',
})
