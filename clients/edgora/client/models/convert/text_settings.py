"""How sentence-transformers makes tokens of a text, and one vector of the tokens' states."""

import json
from typing import NamedTuple

import msgspec

from edgora.client.models.cards import TOKENIZER, Card
from edgora.client.models.convert.graph import Config
from edgora.client.models.convert.saved import Saved
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused

MODULES = "modules.json"
_MODEL_FILE, _TOKENIZER_FILE = "config_sentence_transformers.json", "tokenizer_config.json"
_TOKENIZER_KEYS = (
    "tokenizer_class model_max_length truncation_side do_lower_case strip_accents tokenize_chinese_chars add_prefix_space "
    # These repeat tokenizer.json, or have no effect on the tokens of one text.
    "bos_token eos_token unk_token sep_token pad_token cls_token mask_token added_tokens_decoder additional_special_tokens "
    "extra_special_tokens model_specific_special_tokens backend is_local local_files_only name_or_path tokenizer_file "
    "special_tokens_map_file full_tokenizer_file clean_up_tokenization_spaces do_basic_tokenize never_split errors "
    "trim_offsets max_len max_length stride truncation_strategy pad_to_multiple_of pad_token_type_id padding_side "
    "model_input_names processor_class use_fast"
)
_TRANSFORMER_ONLY = {
    "transformer_task": "feature-extraction",
    "modality_config": {"text": {"method": "forward", "method_output_name": "last_hidden_state"}},
    "module_output_name": "token_embeddings",
}
_POOLINGS = {"pooling_mode_mean_tokens": "mean", "pooling_mode_cls_token": "cls"}
_OTHER_POOLINGS = ("max_tokens", "mean_sqrt_len_tokens", "weightedmean_tokens", "lasttoken")
_NORMALIZER = {
    "do_lower_case": ("lowercase", True),
    "strip_accents": ("strip_accents", None),
    "tokenize_chinese_chars": ("handle_chinese_chars", True),
}
"""What transformers overwrites in BERT's normalizer, and its default."""


class TextSettings(NamedTuple):
    card: Card
    tokenizer: bytes
    size: int
    takes_first: bool
    normalises: bool


def network_of(saved: Saved) -> Saved:
    """Return the files of the first module, which may have a folder of its own."""
    return saved.within(saved.json(MODULES)[0]["path"]) if MODULES in saved.files else saved


def text_settings(saved: Saved, network: Saved, config: Config) -> TextSettings:
    if MODULES not in saved.files:
        detail = f"{saved.name} is no classifier of photos, and has no {MODULES} that says how to make a text's vector"
        raise Refused(detail, field="model", fix="save it with sentence-transformers, or run it with `edge.model`")
    modules = saved.json(MODULES)
    kinds = [
        one["type"].rpartition(".")[2] if one["type"].startswith("sentence_transformers.") else one["type"]
        for one in modules
    ]
    if kinds not in (["Transformer", "Pooling"], ["Transformer", "Pooling", "Normalize"]):
        raise saved.not_understood(MODULES, "modules", kinds)
    file = f"{modules[1]['path']}/config.json"
    known = f"word_embedding_dimension embedding_dimension include_prompt pooling_mode {' '.join(_POOLINGS)}"
    pooling = saved.settings(file, known, {f"pooling_mode_{name}": False for name in _OTHER_POOLINGS})
    mode = pooling.get("pooling_mode") or "+".join(name for key, name in _POOLINGS.items() if pooling.get(key))
    if mode not in _POOLINGS.values():
        raise saved.not_understood(file, "pooling_mode", mode)
    known = "prompts default_prompt_name similarity_fn_name"
    model = saved.settings(_MODEL_FILE, known, {"model_type": "SentenceTransformer"})
    known = "max_seq_length do_lower_case unpad_inputs"
    own = network_of(saved).settings("sentence_bert_config.json", known, _TRANSFORMER_ONLY)
    tokens, prompts = _tokenizer_settings(network), model.get("prompts", {})
    card = {
        "task": "embed",
        "title": network.name,
        "max_tokens": own.get("max_seq_length") or min(tokens["model_max_length"], config["max_position_embeddings"]),
        "truncation_side": tokens.get("truncation_side") or _stored_side(network),
        "prompt": prompts[model["default_prompt_name"]] if "default_prompt_name" in model else "",
        "prompts": prompts,
        "include_prompt": pooling.get("include_prompt", True),
    }
    return TextSettings(
        msgspec.convert(card, prepared(Card)),
        tokenizer_of(network, lowers=own.get("do_lower_case", False)),
        pooling.get("embedding_dimension") or pooling["word_embedding_dimension"],
        takes_first=mode == "cls",
        normalises="Normalize" in kinds,
    )


def tokenizer_of(network: Saved, *, lowers: bool = False) -> bytes:
    """Return tokenizer.json with the settings that win over it in transformers."""
    given, described = _tokenizer_settings(network), network.json(TOKENIZER)
    normalizer, splitter = described.get("normalizer") or {}, described.get("pre_tokenizer") or {}
    if given.get("tokenizer_class") not in {"PreTrainedTokenizerFast", "TokenizersBackend"}:  # those take it as it is
        is_berts = given.get("tokenizer_class", "").startswith(
            ("BertTokenizer", "DistilBertTokenizer", "MPNetTokenizer")
        )
        if is_berts and described["model"].get("type") == "WordPiece":  # these make their own, whatever the file has
            normalizer = described["normalizer"] = {"type": "BertNormalizer", "clean_text": True}
        if normalizer.get("type") == "BertNormalizer" and given:
            normalizer |= {name: given.get(key, default) for key, (name, default) in _NORMALIZER.items()}
        if splitter.get("type") == "ByteLevel" and "add_prefix_space" in given:
            splitter["add_prefix_space"] = given["add_prefix_space"]
    if lowers:
        described["normalizer"] = {
            "type": "Sequence",
            "normalizers": [{"type": "Lowercase"}, *filter(None, [normalizer])],
        }
    return json.dumps(described).encode()


def _tokenizer_settings(network: Saved) -> Config:
    return network.settings(_TOKENIZER_FILE, _TOKENIZER_KEYS, {"split_special_tokens": False})


def _stored_side(network: Saved) -> str:
    return str((network.json(TOKENIZER).get("truncation") or {}).get("direction", "right")).lower()
