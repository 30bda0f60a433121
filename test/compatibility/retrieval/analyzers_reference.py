"""Prints the tokens of the reference Jieba, or the stems of Snowball's own Python library."""

import json
import sys

import snowballstemmer

task = json.load(sys.stdin.buffer)
if "words" in task:
    result = {language: snowballstemmer.stemmer(language).stemWords(words) for language, words in task["words"].items()}
else:
    import jieba

    modes = {"search": "search", "exact": "default"}
    result = [list(jieba.tokenize(case["text"], modes[case["mode"]], case["hmm"])) for case in task["cases"]]
json.dump(result, sys.stdout)
