/** Writes a Parquet file of numbered rows for import tests and benchmarks. Row n has the key n and a vector that starts with n. */
import { fileWriter, ParquetWriter } from 'hyparquet-writer'

const GROUP_ROWS = 50_000

export function vectorOf(row: number, dimension: number): number[] {
  return Array.from({ length: dimension }, (_, at) => (at === 0 ? row : Math.fround(Math.sin(row * at))))
}

export async function writeParquetRows(path: string, count: number, dimension: number): Promise<void> {
  const writer = new ParquetWriter({
    writer: fileWriter(path),
    statistics: false,
    schema: [
      { name: 'root', num_children: 2 },
      { name: 'n', type: 'INT64', repetition_type: 'REQUIRED' },
      { name: 'vector', repetition_type: 'REQUIRED', converted_type: 'LIST', num_children: 1 },
      { name: 'list', repetition_type: 'REPEATED', num_children: 1 },
      { name: 'element', repetition_type: 'REQUIRED', type: 'FLOAT' },
    ],
  })
  for (let first = 0; first < count; first += GROUP_ROWS) {
    const rows = Array.from({ length: Math.min(GROUP_ROWS, count - first) }, (_, at) => first + at)
    const columnData = [
      { name: 'n', data: rows.map(BigInt), encoding: 'PLAIN' as const },
      { name: 'vector', data: rows.map((row) => vectorOf(row, dimension)), encoding: 'PLAIN' as const },
    ]
    await writer.write({ columnData, rowGroupSize: GROUP_ROWS })
  }
  await writer.finish()
}
