import { stringifyJson } from '../../../common/exact-json.js'
import {
  type Descriptor,
  type Digest,
  hostPlatform,
  type ImageConfig,
  type Lease,
  packedLayer,
  runsOn,
  walkManifest,
  writeSmallBlob,
} from '../../../runtime/index.js'
import { INLINE_CACHE, type InlineCache } from '../cache-import.js'
import type { SolverDeps } from '../deps.js'
import { buildImageConfig } from '../image-config.js'
import type { SolvedPlan } from '../solved-plan.js'
import type { ImageMember, WriteOptions, WrittenImage } from './contract.js'
import {
  attestationAnnotations,
  attestationConfig,
  attestationOf,
  type Document,
  indexOf,
  manifestOf,
  UNKNOWN_PLATFORM,
} from './manifests.js'
import { purlOf } from './purl.js'

/** One member of an image with its configuration, from which `Outputs.name` makes an image on this host. */
export interface ConfiguredMember {
  readonly solved: SolvedPlan
  readonly config: ImageConfig
}

/** A written image, with the member for this host. */
export interface WrittenHostImage extends WrittenImage {
  readonly host: ConfiguredMember
}

interface WrittenMember extends ConfiguredMember {
  readonly id: Digest
  readonly manifest: Descriptor
  readonly attestation: Descriptor | null
}

const platformKey = ({ os, architecture, variant }: ImageMember['platform']): string =>
  [os, architecture, variant].filter(Boolean).join('/')

/** Writes documents and packed layers into the store. The lease protects them. */
class ImageWriter {
  constructor(
    private readonly parts: SolverDeps,
    private readonly lease: Lease,
    private readonly o: WriteOptions,
  ) {}

  async document({ mediaType, content }: Document, shown: string): Promise<Descriptor> {
    const written = await this.#json(content, mediaType)
    this.o.onStatus(`exporting ${shown} ${written.digest}`, true)
    return written
  }

  #json(content: object, mediaType: string): Promise<Descriptor> {
    return writeSmallBlob(this.parts.store, this.lease, Buffer.from(stringifyJson(content)), mediaType)
  }

  async member(m: ImageMember): Promise<WrittenMember> {
    const { parts, lease, o } = this
    const { format } = o
    const solved = m.solved as SolvedPlan
    const packed = await Promise.all(
      solved.tree.layers.map((l) => parts.packing.run(() => packedLayer(parts.store, lease, l, format), o.signal)),
    )
    const { createdMs, plan } = solved
    const diffIds = packed.map((p) => p.diffId)
    const layers = packed.map((p) => p.blob)
    const inline: object = format.hasInlineCache
      ? { [INLINE_CACHE]: { version: 1, definitions: await solved.definitions() } satisfies InlineCache }
      : {}
    const epoch = plan.epoch ?? null
    const config: ImageConfig = {
      ...buildImageConfig(plan, { diffIds, createdMs, epoch, nowMs: parts.clock.now() }),
      ...inline,
    }
    const { digest, size } = await this.document({ mediaType: 'config', content: config }, 'config')
    const forPlatform = (all: Readonly<Record<string, Readonly<Record<string, string>>>>) => ({
      ...all[''],
      ...all[platformKey(m.platform)],
    })
    const written = await this.document(
      manifestOf({
        config: { digest, size },
        layers,
        hasOciTypes: format.hasOciTypes,
        annotations: forPlatform(format.annotations.manifest),
      }),
      'manifest',
    )
    const annotations = forPlatform(format.annotations.manifestDescriptor)
    const manifest = {
      ...written,
      ...(Object.keys(annotations).length > 0 ? { annotations } : {}),
      platform: m.platform,
    }
    const attestation = m.attest && (await this.#attest(m, written, layers))
    return { solved, config, id: digest, manifest, attestation }
  }

  async #attest(m: ImageMember, manifest: Descriptor, layers: readonly Descriptor[]): Promise<Descriptor> {
    const digest = { sha256: manifest.digest.slice('sha256:'.length) }
    const names = this.o.names.map((name) => purlOf('docker', name, m.platform))
    // A statement must have a subject. in-toto uses "_" for one without a name.
    const subject = (names.length > 0 ? names : ['_']).map((name) => ({ name, digest }))
    const { _type, predicateType, predicate } = await m.attest!(layers)
    const statement = { _type, predicateType, subject, predicate }
    const written = await this.#json(statement, 'statement')
    const config = await this.#json(attestationConfig([written.digest]), 'config')
    const document = attestationOf([{ statement, digest: written.digest, size: written.size }], {
      digest: config.digest,
      size: config.size,
    })
    const attestation = await this.document(document, 'attestation manifest')
    return { ...attestation, annotations: attestationAnnotations(manifest.digest), platform: UNKNOWN_PLATFORM }
  }
}

/**
 * Writes an image with all members. It is a manifest for a single platform without attestations, and an index
 * otherwise.
 */
export async function writeImage(
  parts: SolverDeps,
  members: readonly ImageMember[],
  o: WriteOptions,
): Promise<WrittenHostImage> {
  const { store } = parts
  const { format, onStatus } = o
  const lease = store.lease()
  const release = async (): Promise<void> => {
    store.release(lease)
    await store.exclusive(() => store.collect())
  }
  try {
    const writer = new ImageWriter(parts, lease, o)
    onStatus('exporting layers', false)
    const written = await Promise.all(members.map((m) => writer.member(m)))
    onStatus('exporting layers', true)
    const attestations = written.flatMap((w) => w.attestation ?? [])
    const manifests = [...written.map((w) => w.manifest), ...attestations]
    const isIndex = format.isIndex || manifests.length > 1
    const { index, indexDescriptor } = format.annotations
    const top = isIndex
      ? await writer.document(indexOf(manifests, { ...format, annotations: index }), 'manifest list')
      : manifests[0]!
    const host = written.find((w) => runsOn(w.manifest.platform!, hostPlatform())) ?? written[0]!
    const annotated = isIndex && Object.keys(indexDescriptor).length > 0
    return {
      top: annotated ? { ...top, annotations: indexDescriptor } : top,
      id: host.id,
      parts: await walkManifest(store, top),
      host,
      release,
    }
  } catch (caught) {
    await release()
    throw caught
  }
}
