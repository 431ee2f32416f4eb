import {
  BlobRecord,
  BuildHistoryRecord,
  BuildResultRecord,
  ExporterOption,
  type RpcDetail,
  RpcStatus,
  type VertexRecord,
} from '#proto/buildkit'
import { platformText } from '../../build/index.js'
import { digestOf } from '../../common/index.js'
import { withoutUrlCredentials } from '../../common/redact.js'
import { hostPlatform } from '../../runtime/index.js'
import type { Build } from '../build/build.js'
import { statusParts } from '../build/progress-log.js'
import { provenanceOf } from '../build/provenance.js'
import { platformId } from '../build/result.js'
import { statusOf, withRedactedSource } from '../build/status.js'
import { timestamp } from '../wire/timestamp.js'
import { withoutSecrets } from './redact.js'
import { packStatus } from './status-blob.js'

/** The types by which clients know what belongs to a record. The second one is spelled as BuildKit spells it. */
const LOGS_TYPE = 'application/vnd.buildkit.status.v0'
const ERROR_TYPE = 'application/vnd.googeapis.google.rpc.status+proto'
const STATEMENT_TYPE = 'application/vnd.in-toto+json'
/** The type of the detail by which clients find the step that failed, and show its output. */
const VERTEX_TYPE = 'github.com/moby/buildkit/errdefs.Vertex+json'
const NOT_DONE = 'context canceled'

/** A record with the contents of its blobs, by digest. */
export interface CompletedBuild {
  readonly record: BuildHistoryRecord
  readonly blobs: ReadonlyMap<string, Uint8Array>
}

/** The record of a build that runs. */
export function runningRecord(build: Build, startedMs: number): BuildHistoryRecord {
  const { vertices } = build.progress
  return BuildHistoryRecord.create({
    ref: build.request.ref,
    frontend: build.frontendRequest.frontend,
    frontendAttributes: withoutSecrets(build.frontendRequest.attributes),
    exporters: build.request.exporters.map(({ type, attributes }) =>
      ExporterOption.create({ type, attributes: withoutSecrets(attributes) }),
    ),
    created: timestamp(startedMs),
    cachedSteps: vertices.filter((v) => v.cached).length,
    totalSteps: vertices.length,
    completedSteps: vertices.filter((v) => v.completed && v.error !== NOT_DONE).length,
  })
}

/** The record of a build that has ended. Call it once: it takes what the build reported. */
export function completedBuild(
  build: Build,
  { startedMs, endedMs, error }: { readonly startedMs: number; readonly endedMs: number; readonly error: unknown },
): CompletedBuild {
  const blobs = new Map<string, Uint8Array>()
  const add = (mediaType: string, content: Uint8Array, annotations: Record<string, string> = {}): BlobRecord => {
    const digest = digestOf(content)
    blobs.set(digest, content)
    return BlobRecord.create({ mediaType, digest, size: content.length, annotations })
  }
  const reported = build.progress.takeReported()
  const warnings = reported.warnings.map(({ info, ...warning }) => ({
    ...warning,
    info: info && { ...info, data: Buffer.from(withoutUrlCredentials(Buffer.from(info.data).toString())) },
  }))
  const vertexes = reported.vertexes.map((v) => ({
    ...v,
    name: withoutUrlCredentials(v.name),
    error: withoutUrlCredentials(v.error),
  }))
  const record = {
    ...runningRecord(build, startedMs),
    completed: timestamp(endedMs),
    logs: add(LOGS_TYPE, packStatus(statusParts({ ...reported, vertexes, warnings }))),
    warnings: warnings.length,
  }
  if (error) {
    const { code, message: whole, details } = statusOf(error)
    const message = withoutUrlCredentials(whole)
    const all = [...details.flatMap(withRedactedSource), ...failedStep(vertexes)]
    record.error = RpcStatus.create({ code, message })
    record.externalError = add(ERROR_TYPE, RpcStatus.encode({ code, message, details: all }))
  }
  const { exported: delivered } = build
  if (delivered) {
    const results = delivered.results.map(({ plan }) => {
      const about = { plan, attributes: record.frontendAttributes, layers: [], invocation: record.ref }
      const times = { startedMs, finishedMs: endedMs, builderPlatform: platformText(hostPlatform()) }
      // Steps and arguments are left out, which may have secrets.
      const form = { isMin: true, version: 'v1', builderId: '', isReproducible: false } as const
      const { predicateType, predicate } = provenanceOf({ ...about, ...times }, form)
      const blob = add(STATEMENT_TYPE, Buffer.from(JSON.stringify(predicate)), {
        'in-toto.io/predicate-type': predicateType,
      })
      return [platformId(plan), BuildResultRecord.create({ attestations: [blob] })] as const
    })
    record.exporterResponse = withoutSecrets(delivered.response)
    if (delivered.isIndex) record.results = Object.fromEntries(results)
    else record.result = results[0]?.[1] ?? null
  }
  return { record, blobs }
}

/** Everything that a record names. */
export const blobsOf = ({ logs, externalError, result, results }: BuildHistoryRecord): BlobRecord[] => [
  ...[logs, externalError].filter((blob) => blob !== null),
  ...[result, ...Object.values(results)].flatMap((r) => r?.attestations ?? []),
]

function failedStep(vertexes: readonly VertexRecord[]): RpcDetail[] {
  const failed = vertexes.find((v) => v.error !== '' && v.error !== NOT_DONE)
  return failed ? [{ typeUrl: VERTEX_TYPE, value: Buffer.from(JSON.stringify({ digest: failed.digest })) }] : []
}
