import { csvFields } from '../../build/frontend/values.js'
import { invalid, unimplemented } from '../../common/index.js'
import { booleanAttribute } from './image-options.js'

/** What `--provenance` and `--attest type=provenance` ask for. */
export interface ProvenanceRequest {
  /** Whether arguments, labels and steps are left out. */
  readonly isMin: boolean
  /** The version of SLSA's predicate. */
  readonly version: 'v1' | 'v0.2'
  readonly builderId: string
  readonly isReproducible: boolean
}

const PREFIXES = ['attest:', 'build-arg:BUILDKIT_ATTEST_']

function fieldsOf(attributes: Readonly<Record<string, string>>, type: string): Record<string, string> | null {
  for (const [key, value] of Object.entries(attributes))
    if (PREFIXES.some((prefix) => key.startsWith(prefix) && key.slice(prefix.length).toLowerCase() === type))
      return Object.fromEntries(
        (value === '' ? [] : csvFields(value)).map((field) => {
          const [name = '', ...rest] = field.split('=')
          return [name, rest.join('=')]
        }),
      )
  return null
}

/**
 * What a build's attributes ask for; null if they ask for no provenance. Newer clients add `mode=min,inline-only=true`
 * to every build by themselves, which counts as nothing asked.
 *
 * @throws unimplemented `sbom`, invalid `badAttestation`
 */
export function provenanceRequest(attributes: Readonly<Record<string, string>>): ProvenanceRequest | null {
  const sbom = fieldsOf(attributes, 'sbom')
  if (sbom && !booleanAttribute(sbom, 'disabled', false))
    throw unimplemented(
      'sbom',
      'SBOMs are not supported (--sbom, --attest type=sbom): build without, and generate one from the image with a scanner',
    )
  const fields = fieldsOf(attributes, 'provenance')
  if (!fields || booleanAttribute(fields, 'disabled', false)) return null
  const { mode = 'max', version = 'v1' } = fields
  if (mode === 'min' && booleanAttribute(fields, 'inline-only', false)) return null
  if (!['min', 'max', 'full'].includes(mode))
    throw invalid('badAttestation', `invalid mode "${mode}" of provenance: use min or max`)
  if (version !== 'v1' && version !== 'v0.2')
    throw invalid('badAttestation', `invalid version "${version}" of provenance: use v1 or v0.2`)
  return {
    isMin: mode === 'min',
    version,
    builderId: fields['builder-id'] ?? '',
    isReproducible: booleanAttribute(fields, 'reproducible', false),
  }
}
