// Every parser of untrusted input, with samples for the fuzzers to mutate.
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import {
  ClusterMember,
  IssueNodeCertificateRequest,
  Network,
  NetworkEndpoint,
  NetworkServiceEntry,
  NetworkUpdate,
} from '#proto'
import { Definition, FileAction, FileStat, Operation } from '#proto/buildkit'
import { parseDockerfile } from '../../src/build/dockerfile/parse.js'
import { resultIdOf } from '../../src/buildkit/build/definition.js'
import { planOfGraph } from '../../src/buildkit/build/llb-graph.js'
import { FileList } from '../../src/buildkit/client/file-list.js'
import { fileText, type Rng, ShoalError, systemClock } from '../../src/common/index.js'
import { parseChallenges } from '../../src/common/registry-auth.js'
import { signLeaf } from '../../src/manager/ca/certificates.js'
import { createCaClient, createRoot, newSigningRequest } from '../../src/manager/ca/index.js'
import { isProven, proofOf } from '../../src/manager/ca/rejoin-proof.js'
import { parseJoinToken } from '../../src/manager/ca/token.js'
import { forwardingPlan } from '../../src/overlay/swarm/forwarding-plan.js'
import { applyUpdate, balancedServices } from '../../src/overlay/swarm/network-state.js'
import { isIndex, MEDIA, parseManifest } from '../../src/runtime/registry/media-types.js'
import { choosePlatform } from '../../src/runtime/registry/platform-match.js'
import { parseReference, withDefaultTag } from '../../src/runtime/registry/reference.js'
import { faultWith } from '../build/frontend/any-text.js'
import { tarOf } from '../runtime/image-kit.js'
import { mutate } from '../support/mutate.js'
import { nativeDirectory } from '../support/native-directory.js'

/** One reader: returns, or throws a ShoalError that says what is wrong. */
interface Reader {
  readonly samples: readonly Uint8Array[]
  readonly read: (input: Buffer) => unknown
}

const text = (s: string): Buffer => Buffer.from(s)
const DIGEST = `sha256:${'a'.repeat(64)}`

/** What a message's own reader refuses never reaches us: gRPC answers for it. */
function decoded<T>(decode: () => T): T | null {
  try {
    return decode()
  } catch {
    return null
  }
}

async function joinRequests(): Promise<Reader> {
  const root = await createRoot(systemClock.now())
  const ca = createCaClient({ clock: systemClock })
  const node = await ca.issueFirst(root, { clusterId: 'c', nodeId: 'n', expiryMs: 3_600_000 })
  const { csr } = await newSigningRequest()
  const proof = proofOf(csr, node)
  const token = `SWMTKN-1-${'1'.repeat(50)}-${'2'.repeat(25)}`
  const sample = IssueNodeCertificateRequest.create({
    ...{ csr, token, nodeId: 'n' },
    ...{ lastCertificate: proof.certificate, proof: proof.signature },
  })
  return {
    samples: [IssueNodeCertificateRequest.encode(sample)],
    read: async (input) => {
      const request = decoded(() => IssueNodeCertificateRequest.decode(input))
      if (!request) return
      const known = Buffer.from(node.cert)
      isProven(
        { certificate: request.lastCertificate, signature: request.proof },
        { csr: request.csr, nodeId: request.nodeId, known, roots: [Buffer.from(root.cert)] },
      )
      await signLeaf(root, request.csr, {
        nodeId: 'n',
        clusterId: 'c',
        role: 'worker',
        nowMs: systemClock.now(),
        expiryMs: 3_600_000,
      })
      parseJoinToken(request.token)
    },
  }
}

function networkUpdates(): Reader {
  const sample = NetworkUpdate.create({
    network: Network.create({ id: 'net' }),
    full: true,
    toVersion: 2,
    endpoints: [NetworkEndpoint.create({ id: 'e', serviceId: 's', nodeId: 'n', address: '10.0.0.2', ready: true })],
    services: [NetworkServiceEntry.create({ serviceId: 's', name: 'web', virtualIp: '10.0.0.9' })],
  })
  const segments = [{ index: 0, subnet: '10.0.0.0/24' }] as unknown as Parameters<typeof forwardingPlan>[1]
  const members = [ClusterMember.create({ nodeId: 'n', dataPathAddress: '192.0.2.1' })]
  return {
    samples: [NetworkUpdate.encode(sample)],
    read: (input) => {
      const update = decoded(() => NetworkUpdate.decode(input))
      const result = update && applyUpdate(null, update)
      if (!result?.ok) return
      balancedServices(result.state)
      forwardingPlan(result.state, segments, members, 'self', new Set())
    },
  }
}

/** In a program of its own, which must end with an answer: by a signal it has crashed. */
function layers(dir: string): Reader {
  const tar = tarOf([
    { name: 'a/', type: 'directory' },
    { name: 'a/file', data: 'x'.repeat(700), xattrs: { 'user.x': text('y') } },
    { name: 'a/link', type: 'symlink', link: '../b' },
    { name: 'a/hard', type: 'hardlink', link: 'a/file' },
    { name: '.wh.gone', data: '' },
    { name: `${'long/'.repeat(30)}name`, data: 'x', mtime: '1700000000.5' },
  ])
  let count = 0
  return {
    samples: [tar, gzipSync(tar)],
    read: (input) =>
      new Promise<void>((resolve, reject) => {
        const root = join(dir, String(count++))
        const child = execFile(
          'sh',
          [
            '-c',
            'mkdir "$1" && "$0" apply --root "$1" --bytes-max 9999999 --entries-max 9999; s=$?; rm -rf "$1"; exit $s',
            join(nativeDirectory, 'shoal-layer'),
            root,
          ],
          { timeout: 20_000 },
          (e, _stdout, stderr) => {
            const last = stderr.trim().split('\n').at(-1) ?? ''
            if (e && (e.code !== 1 || !last.startsWith('{"message":'))) reject(new Error(`${e.message} ${last}`))
            else resolve()
          },
        )
        child.stdin!.on('error', () => {}) // it has seen enough
        child.stdin!.end(input)
      }),
  }
}

function clientGraph(): Uint8Array {
  const nodes: Uint8Array[] = []
  const inputs = () =>
    nodes.slice(-1).map((n) => ({ digest: `sha256:${createHash('sha256').update(n).digest('hex')}`, index: 0 }))
  const copy = { source: '/sub', destination: '/', contentsOnly: true }
  for (const node of [
    { source: { identifier: 'git://example.com/r#main:deep', attributes: { 'git.keepgitdir': 'true' } } },
    { file: { actions: [FileAction.create({ input: -1, secondaryInput: 0, copy })] } },
    {},
  ])
    nodes.push(Operation.encode(Operation.create({ inputs: inputs(), ...node })))
  return Definition.encode(Definition.create({ operations: nodes }))
}

async function readers(dir: string): Promise<Readonly<Record<string, Reader>>> {
  const blob = { mediaType: MEDIA.dockerConfig, digest: DIGEST, size: 7 }
  const image = { schemaVersion: 2, mediaType: MEDIA.dockerManifest, config: blob, layers: [blob, blob] }
  const index = { schemaVersion: 2, manifests: [{ ...blob, platform: { os: 'linux', architecture: 'amd64' } }] }
  return {
    'image references': {
      samples: [text('registry.example:5000/a/b-c:1.2'), text(`busybox@${DIGEST}`), text('docker.io/library/x')],
      read: (input) => withDefaultTag(parseReference(input.toString())),
    },
    manifests: {
      samples: [image, index].map((m) => text(JSON.stringify(m))),
      read: (input) => {
        const m = parseManifest(input, MEDIA.ociManifest)
        if (isIndex(m)) choosePlatform(m, { os: 'linux', architecture: 'amd64' })
      },
    },
    challenges: {
      samples: [
        text('Bearer realm="https://a/token",service="r",scope="repository:a/b:pull,push"'),
        text('Basic realm=x'),
      ],
      read: (input) => parseChallenges(input.toString('latin1')),
    },
    'join requests': await joinRequests(),
    'network updates': networkUpdates(),
    Dockerfiles: {
      samples: [
        text(
          '# escape=\\\nARG A=1\nFROM x:$A AS b\nRUN ["a", "b"]\nCOPY --from=b --chown=1:2 "a b" /c/\nENV A=b C="d e"\n',
        ),
        text(
          'FROM scratch\nRUN a && \\\n  # b\n  c\nHEALTHCHECK --interval=5s CMD x\nONBUILD ADD a b\nEXPOSE 80/tcp\n',
        ),
      ],
      read: (input) => parseDockerfile(input.toString(), 'Dockerfile'),
    },
    'build files': {
      samples: [
        text(
          '# escape=\\\nARG A=1\nFROM base:$A AS b\nARG A\nRUN --mount=type=cache,target=/c <<EOF\nx\nEOF\nCOPY --parents a/./b /c/\n',
        ),
        text('FROM scratch\nENV A="b c" B=$A\nADD --chmod=755 <<-"E" /a\n\tx\n\tE\nEXPOSE 80-90\nCMD ["a"]\n'),
      ],
      read: async (input) => {
        const { fault } = await faultWith({ name: 'Dockerfile', text: fileText(input) })
        if (fault) throw new Error(fault)
      },
    },
    'graphs of build clients': {
      samples: [clientGraph()],
      read: (input) => {
        const graph = decoded(() => Definition.decode(input))
        if (graph && resultIdOf(graph) === null) planOfGraph(graph, { os: 'linux', architecture: 'amd64' })
      },
    },
    'lists of client files': {
      samples: [
        FileStat.encode(FileStat.create({ path: text('a'), mode: 0o20000000755 })),
        FileStat.encode(
          FileStat.create({ path: text('b'), mode: 0o644, size: 7, attributes: { 'user.x': text('y') } }),
        ),
      ],
      read: (input) => {
        const entry = decoded(() => FileStat.decode(input))
        if (entry) new FileList().add(entry)
      },
    },
    'layer archives': layers(dir),
  }
}

export interface ParserFault {
  readonly reader: string
  readonly error: string
  /** Base64. */
  readonly input: string
}

/** Gives each reader `inputs` changed samples, the same for the same seed, and tells which it neither took nor refused. */
export async function fuzzParsers(o: {
  readonly inputs: (reader: string) => number
  readonly rng: Rng
  readonly log: (line: string) => void
}): Promise<ParserFault[]> {
  const faults: ParserFault[] = []
  const dir = mkdtempSync(join(tmpdir(), 'shoal-parsers-'))
  try {
    for (const [reader, { samples, read }] of Object.entries(await readers(dir))) {
      let refused = 0
      let slowestMs = 0
      const count = o.inputs(reader)
      for (let i = 0; i < count; i++) {
        const input = i < samples.length ? Buffer.from(samples[i]!) : mutate(o.rng, samples)
        const begun = performance.now()
        try {
          await read(input)
        } catch (e) {
          refused++
          const isRefusal = e instanceof ShoalError && e.kind !== 'internal'
          if (!isRefusal || i < samples.length)
            faults.push({ reader, error: String((e as Error).stack), input: input.toString('base64').slice(0, 4000) })
        }
        slowestMs = Math.max(slowestMs, performance.now() - begun)
      }
      o.log(`${reader}: ${count} inputs, ${refused} refused, slowest ${Math.round(slowestMs)} ms`)
    }
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
  return faults
}
