/**
 * The WebAssembly API that vectors and Lua use. Node provides it, but only the browser typings declare it.
 */
declare global {
  namespace WebAssembly {
    class Module {
      constructor(bytes: Uint8Array)
      static imports(module: Module): { readonly name: string; readonly kind: string }[]
    }
    class Instance {
      constructor(module: Module, imports: Readonly<Record<string, Readonly<Record<string, object>>>>)
      readonly exports: Readonly<Record<string, unknown>>
    }
    class Memory {
      constructor(limits: { readonly initial: number; readonly maximum: number; readonly shared: true })
      readonly buffer: SharedArrayBuffer
      /** Throws a RangeError when the system has no more memory. */
      grow(pages: number): number
    }
    class Table {
      get(index: number): unknown
    }
    function validate(bytes: Uint8Array): boolean
  }
}

export {}
