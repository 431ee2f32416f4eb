/** Spec files of the Container Device Interface, versions 0.3.0 to 1.1.0. */
import type { ValidateFunction } from 'ajv'
import type { ScalarTag } from 'yaml'
import { CDI_PATTERNS } from '../../common/index.js'

/** What is left out is taken from the node on the host. */
export interface CdiDeviceNode {
  readonly path: string
  readonly hostPath?: string
  readonly type?: 'b' | 'c' | 'u' | 'p' | ''
  readonly major?: number
  readonly minor?: number
  readonly fileMode?: number
  readonly permissions?: string
  readonly uid?: number
  readonly gid?: number
}

export interface CdiMount {
  readonly hostPath: string
  readonly containerPath: string
  readonly type?: string
  readonly options?: readonly string[]
}

export interface CdiHook {
  readonly hookName: string
  readonly path: string
  readonly args?: readonly string[]
  readonly env?: readonly string[]
  /** In seconds. */
  readonly timeout?: number
}

/** The changes to a container's OCI spec that make a device usable. */
export interface ContainerEdits {
  readonly env?: readonly string[]
  readonly deviceNodes?: readonly CdiDeviceNode[]
  readonly mounts?: readonly CdiMount[]
  readonly hooks?: readonly CdiHook[]
  readonly additionalGids?: readonly number[]
  readonly intelRdt?: object
  readonly netDevices?: readonly object[]
}

export interface CdiSpec {
  readonly kind: string
  readonly devices: readonly { readonly name: string; readonly containerEdits: ContainerEdits }[]
  /** Applied once if the container gets any of the devices. */
  readonly containerEdits?: ContainerEdits
}

const record = (properties: object, ...required: string[]): object => ({
  type: 'object',
  properties,
  required,
  additionalProperties: false,
})
const list = (items: object): object => ({ type: 'array', items })
const TEXT = { type: 'string' }
const PATH = { type: 'string', pattern: '^/' }
const NUMBER = { type: 'integer', minimum: 0, maximum: 2 ** 32 - 1 }
const ENV = list({ type: 'string', pattern: '^[^=]+=' })
const HOOK_NAMES = ['prestart', 'createRuntime', 'createContainer', 'startContainer', 'poststart', 'poststop']

const EDITS = record({
  env: ENV,
  deviceNodes: list(
    record(
      {
        path: PATH,
        hostPath: TEXT,
        type: { enum: ['b', 'c', 'u', 'p', ''] },
        major: NUMBER,
        minor: NUMBER,
        fileMode: NUMBER,
        permissions: { type: 'string', pattern: '^([rwm]*|none)$' },
        uid: NUMBER,
        gid: NUMBER,
      },
      'path',
    ),
  ),
  mounts: list(
    record({ hostPath: TEXT, containerPath: PATH, type: TEXT, options: list(TEXT) }, 'hostPath', 'containerPath'),
  ),
  hooks: list(
    record(
      { hookName: { enum: HOOK_NAMES }, path: PATH, args: list(TEXT), env: ENV, timeout: NUMBER },
      'hookName',
      'path',
    ),
  ),
  additionalGids: list(NUMBER),
  intelRdt: { type: 'object' },
  netDevices: list({ type: 'object' }),
})

const SCHEMA = record(
  {
    cdiVersion: { type: 'string', pattern: '^v?(0\\.[1-8]|1\\.[01])\\.\\d+$' },
    kind: { type: 'string', pattern: CDI_PATTERNS.kind },
    annotations: { type: 'object' },
    devices: list(
      record(
        {
          name: { type: 'string', pattern: CDI_PATTERNS.device },
          annotations: { type: 'object' },
          containerEdits: EDITS,
        },
        'name',
        'containerEdits',
      ),
    ),
    containerEdits: EDITS,
  },
  'cdiVersion',
  'kind',
  'devices',
)

/** The reference parser reads `fileMode: 0660` as octal. YAML 1.1 as a whole would also read the name 0:1 as a number. */
const OCTAL: ScalarTag = {
  tag: 'tag:yaml.org,2002:int',
  default: true,
  test: /^0[0-7]+$/,
  resolve: (digits) => Number.parseInt(digits, 8),
}

let validate: ValidateFunction<CdiSpec> | null = null

/** Parses JSON or YAML. The parsers are loaded on first use, since most hosts have no spec files. @throws Error */
export async function parseCdiSpec(text: string): Promise<CdiSpec> {
  const [{ Ajv }, { parse }] = await Promise.all([import('ajv'), import('yaml')])
  // People write `name: 0` without quotes.
  validate ??= new Ajv({ coerceTypes: true }).compile<CdiSpec>(SCHEMA)
  // Programs in Go write null for an empty list.
  const spec: unknown = parse(text, (_key, value) => value ?? undefined, {
    logLevel: 'error',
    customTags: (tags) => [OCTAL, ...tags],
  })
  if (validate(spec)) return spec
  const { instancePath, message, params } = validate.errors![0]!
  const detail: unknown = params.additionalProperty ?? params.allowedValues?.join(', ')
  throw new Error(`${instancePath || 'the document'} ${message}${detail ? `: ${String(detail)}` : ''}`)
}
