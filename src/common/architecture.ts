// The names of CPU architectures. Nodes report the kernel's, and images have Go's.

const ARCHITECTURES: Readonly<Record<string, string>> = {
  x86_64: 'amd64',
  'x86-64': 'amd64',
  aarch64: 'arm64',
  armhf: 'arm',
  armel: 'arm',
  i386: '386',
  i686: '386',
}

/** Makes the kernel's and Go's names of one architecture equal. */
export const normalArch = (arch: string): string => ARCHITECTURES[arch.toLowerCase()] ?? arch.toLowerCase()
