"""Training on tables: column histograms for scaling, comparison with local models, offline reinforcement learning."""
