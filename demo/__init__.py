"""The demo: four clinics train one model without sharing records, and a quorum of validators commits each round."""
