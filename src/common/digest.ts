import { hash } from 'node:crypto'

/** The digest of these bytes as registries write it: "sha256:" and 64 hexadecimal digits. */
export const digestOf = (data: Uint8Array | string): string => `sha256:${hash('sha256', data)}`

/** image-spec config.md: ChainID(L0) = DiffID(L0), ChainID(L0|...|Ln) = Digest(ChainID(L0|...|Ln-1) + " " + DiffID(Ln)). */
export function chainIds(diffIds: readonly string[]): string[] {
  const chain: string[] = []
  for (const d of diffIds) chain.push(chain.length === 0 ? d : digestOf(`${chain.at(-1)} ${d}`))
  return chain
}
